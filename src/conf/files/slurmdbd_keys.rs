//! The keys of slurmdbd.conf (slurmdbd.conf(5)).

use crate::Release::{V23_02, V23_11, V24_05, V25_05, V25_11, V26_05};
use crate::files::slurmdbd_tls;
use crate::keys::key::Kind::{Flag, Flags, LooseFlags, OneOf, Text, Time};
use crate::keys::key::{Key, Kind, U16, U32};
use crate::keys::words;

const fn key(name: &'static str, kind: Kind) -> Key {
    Key::new(name, kind)
}

/// The keys of slurmdbd.conf.
pub const SLURMDBD: &[Key] = &[
    key("AllowNoDefAcct", Flag).default("no").tuning(),
    key("AllResourcesAbsolute", Flag).default("no").since(V23_02),
    key("ArchiveDir", Text).default("/tmp").honoured(),
    key("ArchiveEvents", Flag).default("no").honoured(),
    key("ArchiveJobEnv", Flag).default("no").since(V26_05).honoured(),
    key("ArchiveJobs", Flag).default("no").honoured(),
    key("ArchiveJobScript", Flag).default("no").since(V26_05).honoured(),
    key("ArchiveResvs", Flag).default("no").honoured(),
    key("ArchiveScript", Text).refused("records would be purged without it; use ArchiveDir"),
    key("ArchiveSteps", Flag).default("no").honoured(),
    key("ArchiveSuspend", Flag).default("no").honoured(),
    key("ArchiveTXN", Flag).default("no").honoured(),
    key("ArchiveUsage", Flag).default("no").honoured(),
    key("AuthAltParameters", Text).partly(&[
        "audience",
        "issuer",
        "jwks",
        "jwt_key",
        "userclaimfield",
    ]),
    key("AuthAltTypes", Text).honoured(),
    key("AuthInfo", Text).partly(&["socket", "ttl", "use_client_ids"]),
    key("AuthType", Text).default("auth/munge").honoured(),
    key("CommitDelay", U16).default("0").unnecessary("every batch is committed before its reply"),
    key("CommunicationParameters", Text).partly(&["disable_http", "EnableIPv6", "NoInAddrAny"]),
    key("DbdAddr", Text).honoured(),
    key("DbdBackupHost", Text).unnecessary("all instances are active"),
    key("DbdHost", Text).default("localhost").honoured(),
    key("DbdPort", U16).default("6819").honoured(),
    key("DebugFlags", Text).tuning(),
    key("DebugLevel", OneOf(words::LOG_LEVELS)).default("info").honoured(),
    key("DebugLevelSyslog", OneOf(words::LOG_LEVELS)).honoured(),
    key("DefaultQOS", Text).honoured(),
    key("DisableArchiveCommands", Flag).default("no").since(V25_11).honoured(),
    key("DisableCoordDBD", Flag).default("no").since(V23_11).honoured(),
    key("DisableRollups", Flag).default("no").since(V25_11).honoured(),
    key("HashPlugin", Text).default("hash/k12").since(V24_05).honoured(),
    key("JobPurge", U16).renamed("PurgeJobAfter").honoured(),
    key("LogFile", Text).honoured(),
    key("LogTimeFormat", LooseFlags(words::LOG_TIME_FORMATS)).default("iso8601_ms").tuning(),
    key("MaxPurgeLimit", U32)
        .default("50000")
        .since(V25_05)
        .unnecessary("purges run in small batches"),
    key("MaxQueryTimeRange", Time).default("UNLIMITED").honoured(),
    key("MessageTimeout", U16).default("10").honoured(),
    key("Parameters", Text).partly(&[
        "PreserveCaseUser",
        "PreserveCaseResource",
        "log_json",
        "metrics",
        "metrics_ignore_private_data",
    ]),
    key("PidFile", Text).default("/var/run/slurmdbd.pid").honoured(),
    key("PluginDir", Text).default("/usr/lib/slurm").unnecessary("flurmdbd loads no plugins"),
    key("PrivateData", Flags(words::PRIVATE_DATA)).honoured(),
    key("PurgeEventAfter", Text).honoured(),
    key("PurgeEventMonths", U16).renamed("PurgeEventAfter").honoured(),
    key("PurgeJobAfter", Text).honoured(),
    key("PurgeJobEnvAfter", Text).since(V26_05).honoured(),
    key("PurgeJobMonths", U16).renamed("PurgeJobAfter").honoured(),
    key("PurgeJobScriptAfter", Text).since(V26_05).honoured(),
    key("PurgeResvAfter", Text).honoured(),
    key("PurgeStepAfter", Text).honoured(),
    key("PurgeStepMonths", U16).renamed("PurgeStepAfter").honoured(),
    key("PurgeSuspendAfter", Text).honoured(),
    key("PurgeSuspendMonths", U16).renamed("PurgeSuspendAfter").honoured(),
    key("PurgeTXNAfter", Text).honoured(),
    key("PurgeTXNMonths", U16).renamed("PurgeTXNAfter").honoured(),
    key("PurgeUsageAfter", Text).honoured(),
    key("PurgeUsageMonths", U16).renamed("PurgeUsageAfter").honoured(),
    key("SlurmUser", Text).default("root").honoured(),
    key("StepPurge", U16).renamed("PurgeStepAfter").honoured(),
    key("StorageBackupHost", Text).honoured(),
    key("StorageHost", Text).default("localhost").honoured(),
    key("StorageLoc", Text).honoured(),
    key("StorageParameters", Text).partly(slurmdbd_tls::OPTIONS),
    key("StoragePass", Text).honoured(),
    key("StoragePassFile", Text).honoured(),
    key("StoragePassScript", Text).since(V25_11),
    key("StoragePort", U16).default("5432").honoured(),
    key("StorageType", Text).honoured(),
    key("StorageUser", Text).honoured(),
    key("TCPTimeout", U16).default("2").tuning(),
    key("TLSParameters", Text).since(V24_05),
    key("TLSType", Text).default("tls/none").since(V24_05).refused("TLS is not supported"),
    key("TrackSlurmctldDown", Flag).default("no"),
    key("TrackWCKey", Flag).default("no").honoured(),
];
