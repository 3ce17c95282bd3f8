//! Settings derived from slurmdbd.conf, for flurmdbd and for embedded stores.

use flurm_base::{Time, Zone, calendar};
use flurm_conf::key::{Key, Kind};
use flurm_conf::{DbdConf, NO_VAL, Purge, PurgeUnit, Retention, SLURMDBD_KEYS};
use flurm_dbd::{Settings, private};
use flurm_wire::dbd::{ArchiveCond, DbdConfig, Listing};
use flurm_wire::records::KeyPair;
use flurm_wire::{DbdMessage, Release};

use crate::dbd::ServerConf;

/// Keys that `sacctmgr show config` omits; Slurm 26.05 hides the same storage keys.
const HIDDEN: [&str; 8] = [
    "AllResourcesAbsolute",
    "LogTimeFormat",
    "StorageLoc",
    "StorageParameters",
    "StoragePass",
    "StoragePassFile",
    "StoragePassScript",
    "StorageUser",
];
/// The keys behind `DBD_CONF_FLAG_*`, with their bit numbers.
const FLAGS: [(&str, u32); 5] = [
    ("AllowNoDefAcct", 0),
    ("AllResourcesAbsolute", 1),
    ("DisableCoordDBD", 2),
    ("DisableArchiveCommands", 4),
    ("DisableRollups", 5),
];
/// The `Parameters` behind `PERSIST_FLAG_P_*_CASE`, with their bit numbers.
const CASE_FLAGS: [(&str, u16); 2] = [("PreserveCaseUser", 3), ("PreserveCaseResource", 7)];
/// `LOG_LEVEL_END`, which stands for a level that is not set.
const LOG_LEVEL_UNSET: u16 = 10;

/// Returns the settings of the accounting core.
pub fn settings(conf: &DbdConf, zone: Zone) -> Settings {
    Settings {
        private_data: conf.private_data(),
        track_wckey: conf.flag("TrackWCKey"),
        default_qos: conf.list("DefaultQOS"),
        disable_coordinators: conf.flag("DisableCoordDBD"),
        preserve_user_case: conf.parameters("Parameters").has("PreserveCaseUser"),
        query_range_max_s: conf.query_range_max_s(),
        zone,
    }
}

/// Returns the flags that tell sacctmgr which names not to convert to lower case.
pub(crate) fn connection_flags(conf: &DbdConf) -> u16 {
    let parameters = conf.parameters("Parameters");
    CASE_FLAGS.iter().map(|(name, bit)| u16::from(parameters.has(name)) << bit).sum()
}

/// Returns the condition of the periodic archive and purge; `None` if nothing is purged.
pub fn retention(conf: &DbdConf) -> Option<ArchiveCond> {
    let ages = &conf.retention;
    (*ages != Retention::default()).then(|| ArchiveCond {
        archive_dir: conf.text("ArchiveDir"),
        purge_event: packed(ages.events),
        purge_job: packed(ages.jobs),
        purge_resv: packed(ages.reservations),
        purge_step: packed(ages.steps),
        purge_suspend: packed(ages.suspensions),
        purge_txn: packed(ages.transactions),
        purge_usage: packed(ages.usage),
        purge_jobscript: packed(ages.job_scripts),
        purge_jobenv: packed(ages.job_environments),
        ..ArchiveCond::default()
    })
}

/// Returns an age with its `SLURMDB_PURGE_*` bits.
fn packed(purge: Option<Purge>) -> u32 {
    let Some(Purge { count, unit, archive }) = purge else { return NO_VAL };
    let unit = match unit {
        PurgeUnit::Hours => 1 << 16,
        PurgeUnit::Days => 1 << 17,
        PurgeUnit::Months => 1 << 18,
    };
    u32::from(count) | unit | u32::from(archive) << 19
}

/// Returns the reply to `sacctmgr show config`, without secrets. `boot` is printed as given, so
/// pass local time.
pub fn config_reply(conf: &DbdConf, release: Release, boot: Time) -> DbdMessage {
    if release >= Release::V26_05 {
        return DbdMessage::DbdGotConfig(Box::new(record(conf)));
    }
    let is_shown =
        |key: &&Key| key.since <= release && key.renamed.is_none() && !HIDDEN.contains(&key.name);
    let keys = SLURMDBD_KEYS.iter().filter(is_shown);
    let mut pairs: Vec<_> = keys.map(|key| (key.name, shown(conf, key, release))).collect();
    pairs.extend([
        ("BOOT_TIME", calendar::text(boot).split('.').next().map(str::to_owned)),
        ("SLURMDBD_CONF", conf.files.first().cloned()),
        ("SLURMDBD_VERSION", Some(format!("{}.0", release.name()))),
    ]);
    pairs.sort_by_key(|(name, _)| name.to_ascii_lowercase());
    let pair = |(name, value): (&str, _)| KeyPair { name: Some(name.to_owned()), value };
    let records: Vec<KeyPair> = pairs.into_iter().map(pair).collect();
    DbdMessage::DbdGotConfigKeypairs(Listing { records: Some(records), return_code: 0 })
}

/// Like [`config_reply`], with the `TrackWCKey` and `PrivateData` that are in force. An embedded
/// store also takes them from slurm.conf.
pub(crate) fn effective_config(conf: &ServerConf, release: Release) -> DbdMessage {
    let ServerConf { file, settings, started } = conf;
    let mut reply = config_reply(file, release, Time::from_secs(settings.zone.local(*started)));
    match &mut reply {
        DbdMessage::DbdGotConfig(record) => record.track_wckey = settings.track_wckey.into(),
        DbdMessage::DbdGotConfigKeypairs(listing) => {
            for pair in listing.records.iter_mut().flatten() {
                match pair.name.as_deref() {
                    Some("TrackWCKey") if settings.track_wckey && !file.flag("TrackWCKey") => {
                        let yes = if release < Release::V24_05 { "Yes" } else { "yes" };
                        pair.value = Some(yes.into());
                    }
                    Some("PrivateData") if settings.private_data != file.private_data() => {
                        pair.value = Some(private_text(settings.private_data));
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
    reply
}

/// The words of `PrivateData` that concern accounting.
fn private_text(bits: u16) -> String {
    let words = [
        ("accounts", private::ACCOUNTS),
        ("events", private::EVENTS),
        ("jobs", private::JOBS),
        ("reservations", private::RESERVATIONS),
        ("usage", private::USAGE),
        ("users", private::USERS),
    ];
    let set: Vec<&str> =
        words.into_iter().filter(|(_, bit)| bits & bit != 0).map(|(word, _)| word).collect();
    if set.is_empty() { "none".into() } else { set.join(",") }
}

fn shown(conf: &DbdConf, key: &Key, release: Release) -> Option<String> {
    let ages = &conf.retention;
    let age = |purge: Option<Purge>| Some(purge.map_or("NONE".into(), |purge| purge.to_string()));
    match key.name {
        "PurgeEventAfter" => age(ages.events),
        "PurgeJobAfter" => age(ages.jobs),
        "PurgeResvAfter" => age(ages.reservations),
        "PurgeStepAfter" => age(ages.steps),
        "PurgeSuspendAfter" => age(ages.suspensions),
        "PurgeTXNAfter" => age(ages.transactions),
        "PurgeUsageAfter" => age(ages.usage),
        "DbdAddr" => address(conf),
        "MessageTimeout" | "TCPTimeout" => Some(format!("{} secs", conf.number(key.name))),
        "PrivateData" => conf.text(key.name).or(Some("none".into())),
        _ if key.kind == Kind::Flag && release < Release::V24_05 => {
            Some(if conf.flag(key.name) { "Yes" } else { "No" }.into())
        }
        name => conf.text(name),
    }
}

pub(super) fn address(conf: &DbdConf) -> Option<String> {
    conf.text("DbdAddr").or_else(|| conf.text("DbdHost"))
}

fn record(conf: &DbdConf) -> DbdConfig {
    let short = |key| u16::try_from(conf.number(key)).unwrap_or(u16::MAX);
    let ages = &conf.retention;
    let syslog_level = conf.text("DebugLevelSyslog").map(|_| short("DebugLevelSyslog"));
    DbdConfig {
        archive_dir: conf.text("ArchiveDir"),
        archive_script: None,
        commit_delay: short("CommitDelay"),
        dbd_addr: address(conf),
        dbd_backup: conf.text("DbdBackupHost"),
        dbd_host: conf.text("DbdHost"),
        dbd_port: conf.port(),
        debug_level: short("DebugLevel"),
        default_qos: conf.text("DefaultQOS"),
        flags: FLAGS.iter().map(|(key, bit)| u32::from(conf.flag(key)) << bit).sum(),
        log_file: conf.text("LogFile"),
        max_purge_limit: u32::try_from(conf.number("MaxPurgeLimit")).unwrap_or(u32::MAX),
        max_time_range: conf.query_range_max_s().unwrap_or(u32::MAX),
        parameters: conf.text("Parameters"),
        persist_conn_rc_flags: connection_flags(conf),
        pid_file: conf.text("PidFile"),
        purge_event: packed(ages.events),
        purge_job: packed(ages.jobs),
        purge_resv: packed(ages.reservations),
        purge_step: packed(ages.steps),
        purge_suspend: packed(ages.suspensions),
        purge_txn: packed(ages.transactions),
        purge_usage: packed(ages.usage),
        purge_jobscript: packed(ages.job_scripts),
        purge_jobenv: packed(ages.job_environments),
        storage_loc: None,
        storage_pass_script: None,
        storage_user: None,
        syslog_debug: syslog_level.unwrap_or(LOG_LEVEL_UNSET),
        track_wckey: short("TrackWCKey"),
        track_ctld: short("TrackSlurmctldDown"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> DbdConf {
        DbdConf::parse(&|_| Ok(text.to_owned()), "slurmdbd.conf").unwrap()
    }

    #[test]
    fn retention_carries_slurms_purge_bits() {
        assert_eq!(retention(&parse("ArchiveDir=/archive")), None);
        let cond = retention(&parse("PurgeJobAfter=2days\nArchiveJobs=yes\nPurgeTXNAfter=3"));
        let cond = cond.unwrap();
        assert_eq!((cond.purge_job, cond.purge_txn, cond.purge_step), (0xa_0002, 0x4_0003, NO_VAL));
    }

    #[test]
    fn no_release_is_shown_the_database_credentials() {
        let conf = parse("StoragePass=secret\nStorageUser=secret\nDefaultQOS=visible");
        for release in Release::ALL {
            let reply = format!("{:?}", config_reply(&conf, release, Time::EPOCH));
            assert!(reply.contains("visible") && !reply.contains("secret"), "{reply}");
        }
    }
}
