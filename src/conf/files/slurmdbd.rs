//! slurmdbd.conf: the settings of the accounting server (slurmdbd.conf(5)).
//!
//! Controllers with an embedded store read it too, so no key is required. Only flurmdbd asks for
//! [`DbdConf::storage`].

use std::collections::BTreeMap;
use std::fmt;

use flurm_base::Span;
use flurm_base::database_tls::DatabaseTls;

use crate::Parameters;
use crate::diagnostic::{Diagnostic, Place, Report, Severity};
use crate::files::slurmdbd_keys::SLURMDBD;
use crate::files::slurmdbd_tls;
use crate::keys::key;
use crate::syntax::fields::list;
use crate::syntax::source::{self, Loader, Source};
use crate::syntax::value::{self, Value};

/// Default `StorageLoc` on PostgreSQL.
const DATABASE_NAME: &str = "slurm_acct_db";

/// The unit of a purge age, which also decides how often records are purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PurgeUnit {
    /// Hours.
    Hours,
    /// Days.
    Days,
    /// Calendar months.
    Months,
}

/// The age at which a kind of record is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purge {
    /// Number of units.
    pub count: u16,
    /// The unit.
    pub unit: PurgeUnit,
    /// Whether records are written to `ArchiveDir` first.
    pub archive: bool,
}

/// The `Purge*After` and `Archive*` keys; `None` keeps records forever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Node and cluster events.
    pub events: Option<Purge>,
    /// Jobs.
    pub jobs: Option<Purge>,
    /// Job environments.
    pub job_environments: Option<Purge>,
    /// Batch scripts.
    pub job_scripts: Option<Purge>,
    /// Reservations.
    pub reservations: Option<Purge>,
    /// Steps.
    pub steps: Option<Purge>,
    /// Suspensions of jobs.
    pub suspensions: Option<Purge>,
    /// The log of sacctmgr's changes.
    pub transactions: Option<Purge>,
    /// Rolled-up usage.
    pub usage: Option<Purge>,
}

/// The database of flurmdbd. Has no `Debug`, because it holds a password.
#[derive(Clone, PartialEq, Eq)]
pub enum DbdStorage {
    /// `accounting_storage/sqlite`, with the path of the file.
    Sqlite(String),
    /// `accounting_storage/postgresql`.
    Postgresql {
        /// `StorageHost`, then `StorageBackupHost`.
        hosts: Vec<String>,
        /// `StoragePort`.
        port: u16,
        /// `StorageUser`; by default `SlurmUser`.
        user: String,
        /// `StoragePass`.
        password: Option<String>,
        /// `StorageLoc`.
        name: String,
    },
}

/// The values that the file sets, with their locations.
#[derive(Clone, Default, PartialEq, Eq)]
struct Written(BTreeMap<&'static str, (Value, Place)>);

impl fmt::Debug for Written {
    /// Omits the values, which include `StoragePass`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The settings of slurmdbd.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DbdConf {
    /// The ages at which records are purged.
    pub retention: Retention,
    /// The files that were read; empty if there is no slurmdbd.conf.
    pub files: Vec<String>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
    written: Written,
}

impl DbdConf {
    /// Returns `DebugLevelSyslog`, if it is set.
    pub fn syslog_level(&self) -> Option<u64> {
        self.text("DebugLevelSyslog").map(|_| self.number("DebugLevelSyslog"))
    }

    /// Reads slurmdbd.conf at `path`.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        // With bare carriage returns, a leading comment would hide the whole file.
        let plain = |path: &str| {
            let text = load(path)?.replace("\r\n", "\n").replace('\r', "\n");
            Ok(text.trim_start_matches('\u{feff}').to_owned())
        };
        let Source { settings, files, .. } = source::read(SLURMDBD, &plain, path, &mut report);
        let last = settings.into_iter().filter_map(|(key, mut values)| {
            values.pop().map(|written| (key, (written.value, written.place)))
        });
        let mut conf = Self { files, written: Written(last.collect()), ..Self::default() };
        conf.hide_password(&mut report);
        conf.retention = conf.read_retention(&mut report);
        for key in ["DbdPort", "MessageTimeout"] {
            if conf.number(key) == 0 {
                report.error(&conf.place(key), Some(key), "must be above 0");
            }
        }
        if let Some(text) = conf.tls_warning() {
            report.warning(&conf.place("StorageParameters"), "StorageParameters", text);
        }
        conf.warnings = report.into_result()?;
        Ok(conf)
    }

    /// Returns a key's value or default in display form; `None` if it has neither.
    pub fn text(&self, key: &str) -> Option<String> {
        self.value(key).map(|value| value.text).filter(|text| !text.is_empty())
    }

    /// Returns the numeric form of a key's value or default; 0 if it has none.
    pub fn number(&self, key: &str) -> u64 {
        self.value(key).and_then(|value| value.number).unwrap_or(0)
    }

    /// Returns whether a yes-or-no key is set to yes.
    pub fn flag(&self, key: &str) -> bool {
        self.number(key) == 1
    }

    /// Returns the comma-separated items of a key.
    pub fn list(&self, key: &str) -> Vec<String> {
        list(&self.text(key).unwrap_or_default())
    }

    /// Returns the comma-separated options of a key.
    pub fn parameters(&self, key: &str) -> Parameters {
        Parameters(self.text(key).unwrap_or_default())
    }

    /// `DbdPort`.
    pub fn port(&self) -> u16 {
        self.short("DbdPort")
    }

    /// `PrivateData`, as Slurm's bits.
    pub fn private_data(&self) -> u16 {
        self.short("PrivateData")
    }

    /// `MessageTimeout`.
    pub fn message_timeout(&self) -> Span {
        Span::secs(self.number("MessageTimeout"))
    }

    /// `MaxQueryTimeRange` in seconds; `None` for no limit.
    pub fn query_range_max_s(&self) -> Option<u32> {
        u32::try_from(self.number("MaxQueryTimeRange")).ok()
    }

    /// Returns the database that the `Storage*` keys name.
    pub fn storage(&self) -> Result<DbdStorage, Box<Diagnostic>> {
        const TYPES: &str = "accounting_storage/postgresql or accounting_storage/sqlite";
        let error = |key: &str, message: String| Err(self.error(key, message));
        let written = self.text("StorageType").unwrap_or_default();
        let password_file = self.text("StoragePassFile");
        match self.storage_type().as_str() {
            "sqlite" => match self.text("StorageLoc").filter(|path| path.starts_with('/')) {
                Some(path) => Ok(DbdStorage::Sqlite(path)),
                None => error("StorageLoc", "must be the absolute path of the SQLite file".into()),
            },
            "postgresql" if password_file.is_some() && self.text("StoragePass").is_some() => {
                error("StoragePassFile", "excludes StoragePass; set one of them".into())
            }
            "postgresql" if password_file.is_some_and(|path| !path.starts_with('/')) => {
                error("StoragePassFile", "must be an absolute path".into())
            }
            "postgresql" => self.storage_tls().map(|_| DbdStorage::Postgresql {
                hosts: self.storage_hosts(),
                port: self.short("StoragePort"),
                user: self.text("StorageUser").or(self.text("SlurmUser")).unwrap_or_default(),
                password: self.text("StoragePass"),
                name: self.text("StorageLoc").unwrap_or_else(|| DATABASE_NAME.to_owned()),
            }),
            "mysql" => error(
                "StorageType",
                format!(
                    "flurmdbd cannot use MySQL or MariaDB; set {TYPES}, or keep running slurmdbd, \
                     which flurmctld supports"
                ),
            ),
            "" => error("StorageType", format!("must be set to {TYPES}")),
            _ => error("StorageType", format!("`{written}` is not {TYPES}")),
        }
    }

    /// Returns the TLS options of `StorageParameters`; the default unless they are for PostgreSQL.
    pub fn storage_tls(&self) -> Result<DatabaseTls, Box<Diagnostic>> {
        if self.storage_type() != "postgresql" {
            return Ok(DatabaseTls::DEFAULT);
        }
        slurmdbd_tls::parse(&self.list("StorageParameters"))
            .map_err(|error| self.error("StorageParameters", error.to_string()))
    }

    fn tls_warning(&self) -> Option<&'static str> {
        if self.storage_type() == "postgresql" {
            return slurmdbd_tls::weakness(&self.storage_tls().ok()?, &self.storage_hosts());
        }
        let parameters = self.parameters("StorageParameters");
        let is_set = slurmdbd_tls::OPTIONS.iter().any(|option| parameters.has(option));
        is_set.then_some("the TLS options have no effect without PostgreSQL")
    }

    /// `StorageType` in lower case, without its prefix.
    fn storage_type(&self) -> String {
        let kind = self.text("StorageType").unwrap_or_default().to_ascii_lowercase();
        kind.strip_prefix("accounting_storage/").unwrap_or(&kind).to_owned()
    }

    fn storage_hosts(&self) -> Vec<String> {
        [self.list("StorageHost"), self.list("StorageBackupHost")].concat()
    }

    fn error(&self, key: &str, message: String) -> Box<Diagnostic> {
        let (place, key) = (self.place(key), Some(key.to_owned()));
        Box::new(Diagnostic { place, severity: Severity::Error, key, message })
    }

    fn value(&self, name: &str) -> Option<Value> {
        let key = key::find(SLURMDBD, name).expect("a key of slurmdbd.conf");
        let default = || value::read(key.kind, key.default).ok();
        self.written.0.get(key.name).map(|(value, _)| value.clone()).or_else(default)
    }

    fn short(&self, key: &str) -> u16 {
        u16::try_from(self.number(key)).unwrap_or(u16::MAX)
    }

    /// Returns the location of a key's value, or the file if the key is not set.
    fn place(&self, key: &str) -> Place {
        let file = self.files.first().map_or("slurmdbd.conf", String::as_str).to_owned();
        let written = self.written.0.get(key).map(|(_, place)| place.clone());
        written.unwrap_or(Place { file, ..Place::default() })
    }

    /// Rewrites errors that would quote the rest of a password with a space in it.
    fn hide_password(&self, report: &mut Report) {
        let Some((_, password)) = self.written.0.get("StoragePass") else { return };
        let follows = |place: &Place| place.file == password.file && place.line == password.line;
        for message in &mut report.messages {
            if message.severity == Severity::Error && follows(&message.place) {
                message.key = Some("StoragePass".into());
                message.message = "text follows the value; quote a password with spaces".into();
            }
        }
    }

    fn read_retention(&self, report: &mut Report) -> Retention {
        // As in Slurm, the old keys in months override the new one, except for `JobPurge`.
        let mut read = |archive_key: &str, keys: &[&str]| {
            let archive = self.flag(archive_key);
            let mut purge = None;
            for (key, (value, place)) in
                keys.iter().filter_map(|key| self.written.0.get_key_value(key))
            {
                match parse_age(&value.text) {
                    // Zero disables the old keys, which are the numeric ones.
                    _ if value.number == Some(0) => purge = None,
                    Some((count, unit)) => purge = Some(Purge { count, unit, archive }),
                    None => {
                        let expected = "expected up to 65535 hours, days or months, such as 90days";
                        let text = format!("`{}` is not an age: {expected}", value.text);
                        report.error(place, Some(key), text);
                    }
                }
            }
            if archive && purge.is_none() {
                let after = keys.iter().find(|key| key.ends_with("After")).unwrap_or(&keys[0]);
                let text = format!("has no effect without {after}");
                report.warning(&self.place(archive_key), archive_key, text);
            }
            purge
        };
        Retention {
            events: read("ArchiveEvents", &["PurgeEventAfter", "PurgeEventMonths"]),
            jobs: read("ArchiveJobs", &["JobPurge", "PurgeJobAfter", "PurgeJobMonths"]),
            job_environments: read("ArchiveJobEnv", &["PurgeJobEnvAfter"]),
            job_scripts: read("ArchiveJobScript", &["PurgeJobScriptAfter"]),
            reservations: read("ArchiveResvs", &["PurgeResvAfter"]),
            steps: read("ArchiveSteps", &["PurgeStepAfter", "PurgeStepMonths", "StepPurge"]),
            suspensions: read("ArchiveSuspend", &["PurgeSuspendAfter", "PurgeSuspendMonths"]),
            transactions: read("ArchiveTXN", &["PurgeTXNAfter", "PurgeTXNMonths"]),
            usage: read("ArchiveUsage", &["PurgeUsageAfter", "PurgeUsageMonths"]),
        }
    }
}

/// Parses a number followed by any prefix of `months`, `days` or `hours`.
fn parse_age(text: &str) -> Option<(u16, PurgeUnit)> {
    const UNITS: [(&str, PurgeUnit); 3] =
        [("months", PurgeUnit::Months), ("days", PurgeUnit::Days), ("hours", PurgeUnit::Hours)];
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (count, unit) = (text[..digits].parse().ok()?, text[digits..].to_ascii_lowercase());
    UNITS.iter().find(|(name, _)| name.starts_with(&unit)).map(|(_, unit)| (count, *unit))
}

impl fmt::Display for Purge {
    /// As `sacctmgr show config` prints it; an asterisk marks records that are archived.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = match self.unit {
            PurgeUnit::Hours => "hours",
            PurgeUnit::Days => "days",
            PurgeUnit::Months => "months",
        };
        write!(f, "{} {unit}{}", self.count, if self.archive { "*" } else { "" })
    }
}
