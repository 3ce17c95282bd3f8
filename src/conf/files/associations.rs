//! associations.conf: accounts, users, shares, limits and QOS.
//!
//! The format is that of `sacctmgr dump` (sacctmgr(1), "flat file dump and load"), so a site can
//! export its database directly. Two line types are added: `QOS - name:…` takes the options of
//! `sacctmgr add qos`, and `Resource - name:…` those of `sacctmgr add resource`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::syntax::source::Loader;

/// Maximum number of lines read.
const LINES_MAX: usize = 1_000_000;
/// Name of the root account.
pub const ROOT: &str = "root";
/// `Fairshare=parent` as a number (slurmdb.h, `SLURMDB_FS_USE_PARENT`).
pub const USE_PARENT: u32 = 0x7fff_ffff;

/// Counts of trackable resources by name, such as `cpu` or `gres/gpu`; memory in MB.
pub type Tres = Vec<(String, u64)>;

/// Limits of an association or QOS. `None` and empty lists mean unlimited.
///
/// `Grp` limits apply to the sum over all jobs of the association's subtree or of the QOS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// `GrpJobs`: running jobs.
    pub grp_jobs: Option<u32>,
    /// `GrpSubmitJobs`: pending and running jobs.
    pub grp_submit: Option<u32>,
    /// `GrpTRES`: allocated TRES.
    pub grp_tres: Tres,
    /// `GrpTRESMins`: accumulated TRES-minutes.
    pub grp_tres_mins: Tres,
    /// `GrpTRESRunMins`: remaining TRES-minutes of running jobs.
    pub grp_tres_run_mins: Tres,
    /// `GrpWall`: accumulated wall time, in minutes.
    pub grp_wall_min: Option<u32>,
    /// `MaxJobs`, `MaxJobsPerUser`: running jobs per user.
    pub max_jobs: Option<u32>,
    /// `MaxJobsPerAccount` (QOS only).
    pub max_jobs_per_account: Option<u32>,
    /// `MaxSubmitJobs`, `MaxSubmitJobsPerUser`: pending and running jobs per user.
    pub max_submit: Option<u32>,
    /// `MaxSubmitJobsPerAccount` (QOS only).
    pub max_submit_per_account: Option<u32>,
    /// `MaxTRESPerJob`.
    pub max_tres_per_job: Tres,
    /// `MaxTRESPerNode`.
    pub max_tres_per_node: Tres,
    /// `MaxTRESPerUser`: allocated TRES (QOS only).
    pub max_tres_per_user: Tres,
    /// `MaxTRESPerAccount`: allocated TRES (QOS only).
    pub max_tres_per_account: Tres,
    /// `MaxTRESMinsPerJob`, in minutes.
    pub max_tres_mins_per_job: Tres,
    /// `MinTRESPerJob` (QOS only).
    pub min_tres_per_job: Tres,
    /// `MaxWallDurationPerJob`, in minutes.
    pub max_wall_min: Option<u32>,
}

/// A user or account association.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Association {
    /// The account.
    pub account: String,
    /// Parent account; empty for the root. Equals `account` in a user association.
    pub parent: String,
    /// The user; empty for the account itself.
    pub user: String,
    /// Partition to which it applies; empty for all.
    pub partition: String,
    /// `Fairshare`, or [`USE_PARENT`].
    pub shares: u32,
    /// `Priority`.
    pub priority: u32,
    /// Resource limits.
    pub limits: Limits,
    /// `QOS`: the allowed QOS; empty inherits the account's.
    pub qos: Vec<String>,
    /// `DefaultQOS`.
    pub qos_default: Option<String>,
}

/// A quality of service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Qos {
    /// Its name.
    pub name: String,
    /// `Priority`.
    pub priority: u32,
    /// `UsageFactor` in thousandths.
    pub usage_thousandths: u32,
    /// Resource limits.
    pub limits: Limits,
    /// `Preempt`: the QOS whose jobs this one can preempt.
    pub preempts: Vec<String>,
    /// `PreemptMode`, in lower case; empty takes the cluster's.
    pub preempt_mode: String,
    /// `GraceTime`, seconds.
    pub grace_s: u32,
    /// `PreemptExemptTime`, seconds; `None` takes the cluster's.
    pub exempt_s: Option<u32>,
    /// `Flags`, in lower case.
    pub flags: Vec<String>,
}

/// `AdminLevel`. Each level includes the privileges of the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AdminLevel {
    /// Can view and modify all jobs, and create reservations.
    Operator,
    /// Can also modify nodes and partitions.
    Administrator,
}

/// Privileged users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    /// Users with an `AdminLevel`.
    pub admins: BTreeMap<String, AdminLevel>,
    /// `Coordinator`: users who can manage an account's jobs, by account. Includes the coordinators
    /// of its ancestors.
    pub coordinators: BTreeMap<String, BTreeSet<String>>,
}

/// The contents of associations.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Associations {
    /// Account and user associations, parents first.
    pub list: Vec<Association>,
    /// QOS definitions, in file order.
    pub qos: Vec<Qos>,
    /// Each user's default account.
    pub default_accounts: BTreeMap<String, String>,
    /// Privileged users.
    #[serde(skip)]
    pub rights: Rights,
    /// Remote licenses as `name@server`, with this cluster's count. They are added to slurm.conf's
    /// `Licenses`.
    #[serde(skip)]
    pub resources: Vec<(String, u32)>,
}

/// A parsed file and its warnings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    /// The content.
    pub associations: Associations,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

/// Parses associations.conf at `path`.
///
/// # Errors
/// All diagnostics, if any is an error.
pub fn parse(load: Loader<'_>, path: &str) -> Result<Parsed, Vec<Diagnostic>> {
    let mut report = Report::default();
    let whole = Place { file: path.to_owned(), ..Place::default() };
    let text = load(path).unwrap_or_else(|error| {
        report.error(&whole, None, error);
        String::new()
    });
    let mut reader = Reader::new(report);
    for (nth, line) in text.lines().take(LINES_MAX).enumerate() {
        let number = u32::try_from(nth).unwrap_or(u32::MAX).saturating_add(1);
        let length = u32::try_from(line.chars().count()).unwrap_or(u32::MAX);
        reader.line(line, Place { file: path.to_owned(), line: number, column: 1, length });
    }
    reader.finish(&whole)
}

struct Reader {
    report: Report,
    found: Associations,
    accounts: BTreeSet<String>,
    keys: BTreeSet<(String, String, String)>,
    parent: String,
    qos_places: Vec<(Place, String)>,
}

/// One `name=value` of a line, the name in lower case.
struct LineOption {
    name: String,
    value: String,
}

impl Reader {
    fn new(report: Report) -> Self {
        Self {
            report,
            found: Associations::default(),
            accounts: BTreeSet::new(),
            keys: BTreeSet::new(),
            parent: ROOT.to_owned(),
            qos_places: Vec::new(),
        }
    }

    fn line(&mut self, line: &str, place: Place) {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            return;
        }
        let parts = line.split_once(" - ").and_then(|(kind, rest)| {
            let mut pieces = split(rest).into_iter();
            let name = unquoted(&pieces.next()?).to_ascii_lowercase();
            (!name.is_empty()).then_some((kind.trim().to_ascii_lowercase(), name, pieces))
        });
        let Some((kind, name, pieces)) = parts else {
            let text = "expected `Cluster`, `Parent`, `Account`, `User`, `QOS` or `Resource`, then ` - ` and a name";
            return self.report.error(&place, None, text);
        };
        let mut options = Vec::new();
        for piece in pieces.filter(|piece| !piece.trim().is_empty()) {
            let Some((name, value)) = piece.split_once('=') else {
                let text = format!("`{piece}` is not `name=value`");
                self.report.error(&place, None, text);
                continue;
            };
            let name = name.trim().trim_end_matches(['+', '-']).to_ascii_lowercase();
            options.push(LineOption { name, value: unquoted(value.trim()).to_owned() });
        }
        match kind.as_str() {
            "cluster" => self.account(ROOT, "", &options, &place),
            "parent" if self.has_account(&name) => self.parent = name,
            "parent" => {
                let text = format!("account {name} must be defined on an earlier line");
                self.report.error(&place, Some("Parent"), text);
            }
            "account" => {
                let parent = self.parent.clone();
                self.account(&name, &parent, &options, &place);
            }
            "user" => self.user(&name, &options, &place),
            "qos" => self.qos(name, &options, &place),
            "resource" => self.resource(&name, &options, &place),
            other => self.report.error(&place, None, format!("unknown line type `{other}`")),
        }
    }

    fn has_account(&self, name: &str) -> bool {
        name == ROOT || self.accounts.contains(name)
    }

    fn account(&mut self, name: &str, parent: &str, options: &[LineOption], place: &Place) {
        let entry = Association {
            account: name.to_owned(),
            parent: parent.to_owned(),
            ..Association::default()
        };
        if let Some(entry) = self.association(entry, options, place) {
            self.accounts.insert(name.to_owned());
            // The root comes first, regardless of its line's position.
            let at = if name == ROOT { 0 } else { self.found.list.len() };
            self.found.list.insert(at, entry);
        }
    }

    fn user(&mut self, name: &str, options: &[LineOption], place: &Place) {
        let value = |wanted: &str| {
            options.iter().find(|option| option.name == wanted).map(|option| option.value.clone())
        };
        if let Some(account) = value("defaultaccount") {
            self.found.default_accounts.insert(name.to_owned(), account.to_ascii_lowercase());
        }
        let level = value("adminlevel").unwrap_or_default().to_ascii_lowercase();
        let level = match level.as_str() {
            "" | "none" => None,
            "operator" => Some(AdminLevel::Operator),
            "administrator" | "admin" => Some(AdminLevel::Administrator),
            _ => {
                let text = "expected None, Operator or Administrator";
                self.report.error(place, Some("AdminLevel"), text);
                None
            }
        };
        self.found.rights.admins.extend(level.map(|level| (name.to_owned(), level)));
        for account in names(&value("coordinator").unwrap_or_default()) {
            self.found.rights.coordinators.entry(account).or_default().insert(name.to_owned());
        }
        let entry = Association {
            account: self.parent.clone(),
            parent: self.parent.clone(),
            user: name.to_owned(),
            partition: value("partition").unwrap_or_default(),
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
        for option in options {
            if let Err(text) = self.set(&mut entry, option, place) {
                self.report.error(place, Some(&option.name), text);
            }
        }
        Some(entry)
    }

    fn set(
        &mut self,
        entry: &mut Association,
        option: &LineOption,
        place: &Place,
    ) -> Result<(), String> {
        let value = option.value.as_str();
        match option.name.as_str() {
            "fairshare" if value.eq_ignore_ascii_case("parent") => entry.shares = USE_PARENT,
            "fairshare" => entry.shares = number(value)?.unwrap_or(1),
            "priority" => entry.priority = number(value)?.unwrap_or(0),
            "qos" | "qoslevel" => {
                entry.qos = names(value);
                self.qos_places.extend(entry.qos.iter().map(|name| (place.clone(), name.clone())));
            }
            "defaultqos" => {
                let name = value.to_ascii_lowercase();
                self.qos_places.push((place.clone(), name.clone()));
                entry.qos_default = Some(name);
            }
            "partition" | "defaultaccount" | "description" | "organization" | "adminlevel"
            | "coordinator" | "wckeys" | "defaultwckey" | "classification" => {}
            "maxjobsperuser" | "maxjobsperaccount" | "maxtresperuser" | "maxtresperaccount"
            | "mintresperjob" => return Err("is only valid for a QOS".to_owned()),
            name => return set_limit(&mut entry.limits, name, value),
        }
        Ok(())
    }

    fn qos(&mut self, name: String, options: &[LineOption], place: &Place) {
        if self.found.qos.iter().any(|qos| qos.name == name) {
            return self.report.error(place, None, "duplicate definition");
        }
        let mut qos = Qos::named(&name);
        for option in options {
            if let Err(text) = self.set_qos(&mut qos, option, place) {
                self.report.error(place, Some(&option.name), text);
            }
        }
        self.found.qos.push(qos);
    }

    /// Parses a remote license. This cluster gets `Allowed` percent of `Count`, or `Allowed`
    /// licenses with `Flags=Absolute`.
    fn resource(&mut self, name: &str, options: &[LineOption], place: &Place) {
        let (mut server, mut count, mut allowed, mut absolute) = (None, 0, 100, false);
        for option in options {
            let value = option.value.as_str();
            let set = match option.name.as_str() {
                "server" => {
                    server = Some(value.to_owned());
                    Ok(())
                }
                "count" => number(value).map(|number| count = number.unwrap_or(0)),
                "allowed" | "percentallowed" => {
                    number(value).map(|number| allowed = number.unwrap_or(0))
                }
                "flags" => {
                    absolute = names(value).iter().any(|flag| flag == "absolute");
                    Ok(())
                }
                "servertype" | "type" | "cluster" | "description" => Ok(()),
                _ => Err("is not a supported sacctmgr option".to_owned()),
            };
            if let Err(text) = set {
                self.report.error(place, Some(&option.name), text);
            }
        }
        let Some(server) = server.filter(|server| !server.is_empty()) else {
            return self.report.error(place, Some("Server"), "must be set".to_owned());
        };
        let part = u64::from(count) * u64::from(allowed.min(100)) / 100;
        let own = if absolute { allowed.min(count) } else { u32::try_from(part).unwrap_or(count) };
        self.found.resources.push((format!("{name}@{server}"), own));
    }

    fn set_qos(&mut self, qos: &mut Qos, option: &LineOption, place: &Place) -> Result<(), String> {
        let value = option.value.as_str();
        match option.name.as_str() {
            "priority" => qos.priority = number(value)?.unwrap_or(0),
            "usagefactor" => {
                let factor: f64 = value.parse().map_err(|_| not_number(value))?;
                if !(0.0..=1_000_000.0).contains(&factor) {
                    return Err(not_number(value));
                }
                qos.usage_thousandths = (factor * 1_000.0).round() as u32;
            }
            "preempt" => {
                qos.preempts = names(value);
                self.qos_places
                    .extend(qos.preempts.iter().map(|name| (place.clone(), name.clone())));
            }
            "preemptmode" => {
                let mode = value.to_ascii_lowercase();
                let known = ["cluster", "cancel", "requeue", "within", "priority"];
                if !mode.split(',').all(|word| known.contains(&word)) {
                    let known = known.join(", ");
                    return Err(format!("`{value}` may contain only {known}"));
                }
                qos.preempt_mode = mode;
            }
            "gracetime" => qos.grace_s = number(value)?.unwrap_or(0),
            "preemptexempttime" => qos.exempt_s = seconds(value)?,
            "flags" => qos.flags = names(value),
            "description" => {}
            name => return set_limit(&mut qos.limits, name, value),
        }
        Ok(())
    }

    fn finish(mut self, whole: &Place) -> Result<Parsed, Vec<Diagnostic>> {
        if !self.accounts.contains(ROOT) {
            self.account(ROOT, "", &[], whole);
        }
        // Every cluster has this one (`_convert_qos_list` and the database's first row).
        const NORMAL: &str = "normal";
        if !self.found.qos.iter().any(|qos| qos.name == NORMAL) {
            self.found.qos.insert(0, Qos::named(NORMAL));
        }
        for (place, name) in std::mem::take(&mut self.qos_places) {
            if !self.found.qos.iter().any(|qos| qos.name == name) {
                let text = format!("unknown QOS {name}");
                self.report.error(&place, Some("QOS"), text);
            }
        }
        self.check_preempt_cycles(whole);
        self.inherit_coordinators(whole);
        let warnings = self.report.into_result()?;
        Ok(Parsed { associations: self.found, warnings })
    }

    /// Propagates coordinators to descendant accounts.
    fn inherit_coordinators(&mut self, whole: &Place) {
        let known: BTreeSet<&String> = self.found.list.iter().map(|one| &one.account).collect();
        let unknown =
            self.found.rights.coordinators.keys().find(|account| !known.contains(account));
        if let Some(account) = unknown {
            let text = format!("unknown account {account}");
            self.report.error(whole, Some("Coordinator"), text);
        }
        // Parents precede their children in the list.
        for account in self.found.list.iter().filter(|one| one.user.is_empty()) {
            if let Some(above) = self.found.rights.coordinators.get(&account.parent).cloned() {
                self.found
                    .rights
                    .coordinators
                    .entry(account.account.clone())
                    .or_default()
                    .extend(above);
            }
        }
    }

    /// Rejects `Preempt` cycles, whose jobs would preempt each other forever.
    fn check_preempt_cycles(&mut self, whole: &Place) {
        for qos in &self.found.qos {
            let (mut open, mut seen) = (vec![qos], BTreeSet::new());
            while let Some(next) = open.pop() {
                let listed = self.found.qos.iter().filter(|one| next.preempts.contains(&one.name));
                open.extend(listed.filter(|one| seen.insert(&one.name)));
            }
            if seen.contains(&qos.name) {
                let text = format!("{} preempts itself, directly or indirectly", qos.name);
                self.report.error(whole, Some("Preempt"), text);
            }
        }
    }
}

impl Default for Association {
    fn default() -> Self {
        Self {
            account: String::new(),
            parent: String::new(),
            user: String::new(),
            partition: String::new(),
            shares: 1,
            priority: 0,
            limits: Limits::default(),
            qos: Vec::new(),
            qos_default: None,
        }
    }
}

impl Qos {
    fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            priority: 0,
            usage_thousandths: 1_000,
            limits: Limits::default(),
            preempts: Vec::new(),
            preempt_mode: String::new(),
            grace_s: 0,
            exempt_s: None,
            flags: Vec::new(),
        }
    }
}

/// Sets a limit by any of the names that sacctmgr accepts.
fn set_limit(limits: &mut Limits, name: &str, value: &str) -> Result<(), String> {
    match name {
        "grpjobs" => limits.grp_jobs = number(value)?,
        "grpsubmitjobs" | "grpsubmit" => limits.grp_submit = number(value)?,
        "grptres" => limits.grp_tres = tres(value)?,
        "grpcpus" => add(&mut limits.grp_tres, "cpu", value)?,
        "grpnodes" => add(&mut limits.grp_tres, "node", value)?,
        "grpmemory" => add(&mut limits.grp_tres, "mem", value)?,
        "grptresmins" => limits.grp_tres_mins = tres(value)?,
        "grpcpumins" => add(&mut limits.grp_tres_mins, "cpu", value)?,
        "grptresrunmins" => limits.grp_tres_run_mins = tres(value)?,
        "grpcpurunmins" => add(&mut limits.grp_tres_run_mins, "cpu", value)?,
        "grpwall" => limits.grp_wall_min = minutes(value)?,
        "maxjobs" | "maxjobsperuser" | "maxjobspu" => limits.max_jobs = number(value)?,
        "maxjobsperaccount" | "maxjobspa" => limits.max_jobs_per_account = number(value)?,
        "maxsubmitjobs"
        | "maxsubmit"
        | "maxsubmitjobsperuser"
        | "maxsubmitpu"
        | "maxsubmitjobspu" => limits.max_submit = number(value)?,
        "maxsubmitjobsperaccount" | "maxsubmitpa" | "maxsubmitjobspa" => {
            limits.max_submit_per_account = number(value)?;
        }
        "maxtres" | "maxtresperjob" | "maxtrespj" => limits.max_tres_per_job = tres(value)?,
        "maxcpus" | "maxcpusperjob" => add(&mut limits.max_tres_per_job, "cpu", value)?,
        "maxnodes" | "maxnodesperjob" => add(&mut limits.max_tres_per_job, "node", value)?,
        "maxtrespernode" | "maxtrespn" => limits.max_tres_per_node = tres(value)?,
        "maxtresperuser" | "maxtrespu" => limits.max_tres_per_user = tres(value)?,
        "maxcpusperuser" | "maxcpuspu" => add(&mut limits.max_tres_per_user, "cpu", value)?,
        "maxtresperaccount" | "maxtrespa" => limits.max_tres_per_account = tres(value)?,
        "maxtresmins" | "maxtresminsperjob" | "maxtresminspj" => {
            limits.max_tres_mins_per_job = tres(value)?;
        }
        "maxcpumins" | "maxcpuminsperjob" => add(&mut limits.max_tres_mins_per_job, "cpu", value)?,
        "mintres" | "mintresperjob" | "mintrespj" => limits.min_tres_per_job = tres(value)?,
        "maxwall" | "maxwalldurationperjob" | "maxwallpj" => limits.max_wall_min = minutes(value)?,
        _ => return Err("is not a supported sacctmgr option".to_owned()),
    }
    Ok(())
}

/// Splits at colons outside quotes. The first part is the name.
fn split(text: &str) -> Vec<String> {
    let mut pieces = vec![String::new()];
    let mut quote = None;
    for letter in text.chars() {
        match (quote, letter) {
            (None, ':') => pieces.push(String::new()),
            (None, '\'' | '"') => quote = Some(letter),
            (Some(open), _) if open == letter => quote = None,
            _ => {}
        }
        if quote.is_some() || letter != ':' {
            pieces.last_mut().expect("never empty").push(letter);
        }
    }
    pieces
}

fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = |quote: char| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    inner('\'').or_else(|| inner('"')).unwrap_or(text)
}

fn names(text: &str) -> Vec<String> {
    let parts = text.split(',').map(|name| name.trim().trim_start_matches(['+', '-']));
    parts.filter(|name| !name.is_empty()).map(str::to_ascii_lowercase).collect()
}

fn not_number(value: &str) -> String {
    format!("`{value}` is not a number")
}

/// Parses a number; -1 means unset.
fn number(value: &str) -> Result<Option<u32>, String> {
    match value {
        "-1" => Ok(None),
        text => text.parse().map(Some).map_err(|_| not_number(value)),
    }
}

/// Parses a Slurm time string into minutes, rounding up; -1 means unset.
fn minutes(value: &str) -> Result<Option<u32>, String> {
    Ok(seconds(value)?.map(|seconds| seconds.div_ceil(60)))
}

fn seconds(value: &str) -> Result<Option<u32>, String> {
    if value == "-1" {
        return Ok(None);
    }
    let seconds =
        crate::syntax::value::time(value).ok_or_else(|| format!("`{value}` is not a time"))?;
    Ok(u32::try_from(seconds).ok().filter(|seconds| *seconds != u32::MAX))
}

/// Parses a list such as `cpu=10,mem=4G,gres/gpu=2`. A count of -1 clears a limit.
fn tres(value: &str) -> Result<Tres, String> {
    let mut all = Tres::new();
    for part in value.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, count) =
            part.split_once('=').ok_or_else(|| format!("`{part}` is not `resource=count`"))?;
        add(&mut all, &name.to_ascii_lowercase(), count)?;
    }
    Ok(all)
}

fn add(all: &mut Tres, name: &str, count: &str) -> Result<(), String> {
    all.retain(|(known, _)| known != name);
    if count == "-1" {
        return Ok(());
    }
    let bad = || format!("`{count}` is not a count");
    let digits = count.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let plain: u64 = digits.parse().map_err(|_| bad())?;
    let unit = match count[digits.len()..].to_ascii_lowercase().as_str() {
        "" | "m" if name == "mem" => 1,
        "" => 1,
        "k" => 1 << 10,
        "g" if name == "mem" => 1 << 10,
        "t" if name == "mem" => 1 << 20,
        "m" => 1 << 20,
        "g" => 1 << 30,
        _ => return Err(bad()),
    };
    all.push((name.to_owned(), plain.saturating_mul(unit)));
    all.sort();
    Ok(())
}
