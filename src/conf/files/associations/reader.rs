//! The meaning of each line type and its options.

use std::collections::BTreeSet;

use super::line::{Line, LineOption};
use super::values::{
    OptionError, millionths, names, number, seconds, set_limit, signed_names, unsigned,
};
use super::{AdminLevel, Association, Associations, Qos, ROOT, Resource, USE_PARENT, qos_flags};
use crate::diagnostic::{Place, Report};

const PREEMPT_MODES: [&str; 8] =
    ["cluster", "off", "cancel", "requeue", "suspend", "gang", "within", "priority"];

pub(super) struct Reader {
    pub(super) report: Report,
    pub(super) found: Associations,
    pub(super) accounts: BTreeSet<String>,
    /// Every use of a QOS name.
    pub(super) qos_places: Vec<(Place, String)>,
    keys: BTreeSet<(String, String, String)>,
    parent: String,
    /// Whether `sacctmgr dump` wrote the file.
    pub(super) is_dump: bool,
}

fn value_of<'o>(options: &'o [LineOption], name: &str) -> Option<&'o str> {
    options.iter().rfind(|option| option.name == name).map(|option| option.value.as_str())
}

impl Reader {
    pub(super) fn new(report: Report, is_dump: bool) -> Self {
        Self {
            report,
            found: Associations::default(),
            accounts: BTreeSet::new(),
            qos_places: Vec::new(),
            keys: BTreeSet::new(),
            parent: ROOT.to_owned(),
            is_dump,
        }
    }

    pub(super) fn line(&mut self, line: &Line, place: &Place) {
        let (name, options) = (line.name.to_ascii_lowercase(), &line.options[..]);
        match line.kind.as_str() {
            "cluster" | "machine" => {
                let class = value_of(options, "classification").unwrap_or_default();
                class.clone_into(&mut self.found.classification);
                self.account(ROOT, "", options, place);
            }
            "parent" if name == ROOT || self.accounts.contains(&name) => self.parent = name,
            "parent" => {
                let text = format!("account {name} must be defined on an earlier line");
                self.report.error(place, Some("Parent"), text);
            }
            "account" | "project" if name == ROOT => self.account(ROOT, "", options, place),
            "account" | "project" => self.account(&name, &self.parent.clone(), options, place),
            // A database with `PreserveCaseUser` has names in mixed case.
            "user" if self.is_dump => self.user(&line.name, options, place),
            "user" => self.user(&name, options, place),
            "qos" => self.qos(&name, options, place),
            "resource" => self.resource(name, options, place),
            other => self.report.error(place, None, format!("unknown line type `{other}`")),
        }
    }

    pub(super) fn account(
        &mut self,
        name: &str,
        parent: &str,
        options: &[LineOption],
        place: &Place,
    ) {
        let entry = Association {
            account: name.to_owned(),
            parent: parent.to_owned(),
            ..Association::default()
        };
        let Some(entry) = self.association(entry, options, place) else { return };
        self.accounts.insert(name.to_owned());
        // The root comes first, regardless of its line's position.
        let at = if name == ROOT { 0 } else { self.found.list.len() };
        self.found.list.insert(at, entry);
        let text = |option| value_of(options, option).unwrap_or_default().to_owned();
        let account =
            super::Account { description: text("description"), organization: text("organization") };
        if account != super::Account::default() {
            self.found.accounts.insert(name.to_owned(), account);
        }
    }

    fn user(&mut self, name: &str, options: &[LineOption], place: &Place) {
        let lower = |option| value_of(options, option).map(str::to_ascii_lowercase);
        if let Some(account) = lower("defaultaccount") {
            self.found.default_accounts.insert(name.to_owned(), account);
        }
        let user = self.found.users.entry(name.to_owned()).or_default();
        match lower("adminlevel").as_deref() {
            None | Some("none" | "not set") => {}
            Some("operator") => user.admin_level = Some(AdminLevel::Operator),
            Some("administrator" | "admin" | "superuser") => {
                user.admin_level = Some(AdminLevel::Administrator);
            }
            Some(_) => {
                let text = "expected None, Operator or Administrator";
                self.report.error(place, Some("AdminLevel"), text);
            }
        }
        user.coordinates.extend(names(&lower("coordinator").unwrap_or_default()));
        let wckeys = names(&lower("wckeys").or_else(|| lower("wckey")).unwrap_or_default());
        let default = lower("defaultwckey").or(user.default_wckey.take());
        user.default_wckey = default.or_else(|| wckeys.first().cloned());
        user.wckeys
            .extend(wckeys.into_iter().chain(user.default_wckey.clone()).map(|key| (key, 0)));
        let entry = Association {
            account: self.parent.clone(),
            parent: self.parent.clone(),
            user: name.to_owned(),
            partition: value_of(options, "partition").unwrap_or_default().to_owned(),
            ..Association::default()
        };
        if let Some(entry) = self.association(entry, options, place) {
            let account = entry.account.clone();
            self.found.default_accounts.entry(name.to_owned()).or_insert(account);
            self.found.list.push(entry);
        }
    }

    fn association(
        &mut self,
        mut entry: Association,
        options: &[LineOption],
        place: &Place,
    ) -> Option<Association> {
        let key = (entry.account.clone(), entry.user.clone(), entry.partition.clone());
        if !self.keys.insert(key) {
            self.report.error(place, None, "duplicate definition");
            return None;
        }
        entry.inherits_priority = true;
        for option in options {
            if let Err(error) = self.set(&mut entry, option, place) {
                self.report.error(place, Some(&option.name), error.to_string());
            }
        }
        Some(entry)
    }

    fn set(
        &mut self,
        entry: &mut Association,
        option: &LineOption,
        place: &Place,
    ) -> Result<(), OptionError> {
        let value = option.value.as_str();
        match option.name.as_str() {
            "fairshare" | "share" | "shares" if value.eq_ignore_ascii_case("parent") => {
                entry.shares = USE_PARENT;
            }
            "fairshare" | "share" | "shares" => entry.shares = number(value)?.unwrap_or(1),
            "priority" => {
                let priority = number(value)?;
                (entry.priority, entry.inherits_priority) =
                    (priority.unwrap_or(0), priority.is_none());
            }
            "qos" | "qoslevel" => {
                for name in signed_names(value) {
                    self.qos_places.push((place.clone(), unsigned(&name).to_owned()));
                    let is_relative = unsigned(&name) != name;
                    if is_relative { &mut entry.qos_changes } else { &mut entry.qos }.push(name);
                }
            }
            "defaultqos" if value == "-1" => entry.qos_default = None,
            "defaultqos" => {
                let name = value.to_ascii_lowercase();
                self.qos_places.push((place.clone(), name.clone()));
                entry.qos_default = Some(name);
            }
            "comment" => value.clone_into(&mut entry.comment),
            "partition" | "defaultaccount" | "description" | "organization" | "adminlevel"
            | "coordinator" | "wckey" | "wckeys" | "defaultwckey" | "classification" => {}
            name if is_only_for_qos(name) => return Err(OptionError::OnlyForQos),
            name => return set_limit(&mut entry.limits, name, value),
        }
        Ok(())
    }

    fn qos(&mut self, name: &str, options: &[LineOption], place: &Place) {
        if self.found.qos.iter().any(|qos| qos.name == name) {
            return self.report.error(place, None, "duplicate definition");
        }
        let mut qos = Qos::named(name);
        for option in options {
            if let Err(error) = self.set_qos(&mut qos, option, place) {
                self.report.error(place, Some(&option.name), error.to_string());
            }
        }
        self.found.qos.push(qos);
    }

    fn set_qos(
        &mut self,
        qos: &mut Qos,
        option: &LineOption,
        place: &Place,
    ) -> Result<(), OptionError> {
        let value = option.value.as_str();
        match option.name.as_str() {
            "priority" => qos.priority = number(value)?.unwrap_or(0),
            "usagefactor" => {
                let factor = millionths(value)?.map_or(1_000, |factor| (factor + 500) / 1_000);
                qos.usage_thousandths = u32::try_from(factor).unwrap_or(u32::MAX);
            }
            "limitfactor" => qos.limit_factor_millionths = millionths(value)?,
            "usagethreshold" | "usagethres" => qos.usage_threshold_millionths = millionths(value)?,
            "preempt" => {
                qos.preempts = names(value);
                self.qos_places
                    .extend(qos.preempts.iter().map(|name| (place.clone(), name.clone())));
            }
            "preemptmode" => {
                let modes = names(value);
                if !modes.iter().all(|word| PREEMPT_MODES.contains(&word.as_str())) {
                    return Err(OptionError::Choices(value.into(), PREEMPT_MODES.join(", ")));
                }
                qos.preempt_mode = modes.join(",");
            }
            "gracetime" if value.contains(':') => qos.grace_s = seconds(value)?.unwrap_or(0),
            "gracetime" => qos.grace_s = number(value)?.unwrap_or(0),
            "preemptexempttime" => qos.exempt_s = self.exempt_time(value, place)?,
            "flags" => qos.flags = self.flags(value, place),
            "description" => value.clone_into(&mut qos.description),
            name => return set_limit(&mut qos.limits, name, value),
        }
        Ok(())
    }

    /// A dump has `PreemptExemptTime` in seconds, whereas sacctmgr reads a bare number as minutes.
    fn exempt_time(&mut self, value: &str, place: &Place) -> Result<Option<u32>, OptionError> {
        match value.parse::<u32>() {
            Ok(seconds) if self.is_dump => return Ok(Some(seconds)),
            Ok(1..) => {
                let text = format!("{value} is read as minutes; write hours:minutes:seconds");
                self.report.warning(place, "PreemptExemptTime", text);
            }
            _ => {}
        }
        seconds(value)
    }

    /// Expands abbreviated flags, as sacctmgr does.
    fn flags(&mut self, value: &str, place: &Place) -> Vec<String> {
        let mut flags = Vec::new();
        for word in names(value) {
            match qos_flags::ALL.iter().find(|flag| flag.starts_with(&word)) {
                Some(flag) => flags.push((*flag).to_owned()),
                None if matches!(word.as_str(), "none" | "partqos") => {}
                None => self.report.error(
                    place,
                    Some("Flags"),
                    format!("unknown flag {word}; remove it"),
                ),
            }
        }
        flags
    }

    fn resource(&mut self, name: String, options: &[LineOption], place: &Place) {
        let mut resource = Resource { name, allowed: 100, ..Resource::default() };
        for option in options {
            if let Err(error) = set_resource(&mut resource, option) {
                self.report.error(place, Some(&option.name), error.to_string());
            }
        }
        if resource.server.is_empty() {
            return self.report.error(place, Some("Server"), "must be set");
        }
        self.found.remote.push(resource);
    }
}

/// Whether a limit exists only per account or per job minimum, which associations do not have.
fn is_only_for_qos(name: &str) -> bool {
    let per_user = ["maxjobsperuser", "maxtresperuser", "maxtrespu", "maxcpusperuser", "maxcpuspu"];
    let per_account = ["peraccount", "peracct", "pa"].iter().any(|end| name.ends_with(end));
    let minimum = name.starts_with("mintres") || name.starts_with("mincpus");
    per_account || minimum || per_user.contains(&name) || name.starts_with("maxnodesperu")
}

fn set_resource(resource: &mut Resource, option: &LineOption) -> Result<(), OptionError> {
    let value = option.value.as_str();
    match option.name.as_str() {
        "server" => value.clone_into(&mut resource.server),
        "servertype" => value.clone_into(&mut resource.server_type),
        "description" => value.clone_into(&mut resource.description),
        "count" => resource.count = number(value)?.unwrap_or(0),
        "allowed" | "percentallowed" => resource.allowed = number(value)?.unwrap_or(0),
        "lastconsumed" => resource.last_consumed = number(value)?.unwrap_or(0),
        "flags" => resource.is_absolute = names(value).iter().any(|flag| flag == "absolute"),
        "type" | "cluster" => {}
        _ => return Err(OptionError::Unknown),
    }
    Ok(())
}
