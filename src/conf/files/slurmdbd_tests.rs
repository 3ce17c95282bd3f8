//! Tests of the slurmdbd.conf reader.

use flurm_base::database_tls::{DatabaseTls, Roots, SslMode};

use crate::{DbdConf, DbdStorage, Purge, PurgeUnit};

fn parse(text: &str) -> Result<DbdConf, String> {
    DbdConf::parse(&|_| Ok(text.to_owned()), "slurmdbd.conf").map_err(|all| all[0].to_string())
}

fn storage_error(text: &str) -> String {
    parse(text).map_or_else(|error| error, |conf| conf.storage().err().expect(text).to_string())
}

#[test]
fn a_missing_file_has_slurms_defaults() {
    let conf = DbdConf::default();
    assert_eq!((conf.port(), conf.private_data(), conf.query_range_max_s()), (6819, 0, None));
    assert_eq!((conf.text("SlurmUser").as_deref(), conf.text("LogFile")), (Some("root"), None));
    assert_eq!(conf.message_timeout().as_secs(), 10);
}

#[test]
fn values_are_read_with_any_line_ending() {
    let text =
        "\u{feff}# port\rdbdport=7031\r\nPrivateData=jobs,Usage\r\nMaxQueryTimeRange=1-0\r\n";
    let conf = parse(text).unwrap();
    assert_eq!((conf.port(), conf.private_data()), (7031, 9));
    assert_eq!((conf.query_range_max_s(), conf.warnings), (Some(86_400), vec![]));
}

#[test]
fn purge_ages_have_a_unit_and_may_archive() {
    let text = "PurgeJobAfter=12\nArchiveJobs=yes\nPurgeStepAfter=36Hours\nPurgeTXNAfter=1d\n\
                PurgeUsageAfter=3month\nPurgeUsageMonths=0\nPurgeEventMonths=2";
    let retention = parse(text).unwrap().retention;
    let purge = |count, unit, archive| Some(Purge { count, unit, archive });
    assert_eq!(retention.jobs, purge(12, PurgeUnit::Months, true));
    assert_eq!(retention.steps, purge(36, PurgeUnit::Hours, false));
    assert_eq!(retention.transactions, purge(1, PurgeUnit::Days, false));
    assert_eq!((retention.events, retention.usage), (purge(2, PurgeUnit::Months, false), None));
    for age in ["1year", "days", "-1", "65536hours", "1.5days"] {
        let error = parse(&format!("PurgeJobAfter={age}")).unwrap_err();
        assert!(error.starts_with("slurmdbd.conf:1:15: error: PurgeJobAfter:"), "{error}");
    }
}

#[test]
fn ineffective_keys_are_reported() {
    let conf = parse("ArchiveSteps=yes").unwrap();
    let keys: Vec<_> = conf.warnings.iter().filter_map(|warning| warning.key.as_deref()).collect();
    assert_eq!(keys, ["ArchiveSteps"]);
    assert!(parse("TrackSlurmctldDown=yes").unwrap_err().contains("is refused"));
    assert!(parse("ArchiveScript=/bin/keep").unwrap_err().contains("is refused"));
    assert!(parse("PrivateData=jbos").unwrap_err().contains("`jbos` is not one of"));
    assert!(parse("PurgeJobsAfter=1").unwrap_err().contains("did you mean PurgeJobAfter?"));
}

#[test]
fn storage_is_validated_only_on_request() {
    assert!(storage_error("").contains("StorageType: must be set"));
    assert!(storage_error("StorageType=accounting_storage/mysql").contains("cannot use MySQL"));
    assert!(storage_error("StorageType=sqlite\nStorageLoc=acct").contains("absolute path"));
    assert!(storage_error("StorageType=postgresql\nStorageParameters=SSL_CA=/ca").contains("TLS"));
    let text = "StorageType=accounting_storage/postgresql\nSlurmUser=slurm\nStorageBackupHost=b";
    let expected = DbdStorage::Postgresql {
        hosts: vec!["localhost".into(), "b".into()],
        port: 5432,
        user: "slurm".into(),
        password: None,
        name: "slurm_acct_db".into(),
    };
    assert!(parse(text).unwrap().storage() == Ok(expected));
}

fn with_options(options: &str) -> String {
    format!("StorageType=postgresql\nStorageParameters={options}")
}

#[test]
fn tls_options_have_libpqs_names_and_defaults() {
    let tls = |options| {
        let conf = parse(&with_options(options)).unwrap();
        assert_eq!(conf.warnings, []);
        conf.storage_tls().unwrap()
    };
    assert_eq!(DbdConf::default().storage_tls(), Ok(DatabaseTls::DEFAULT));
    let system = tls("sslrootcert=system");
    assert_eq!((system.mode, system.roots), (SslMode::VerifyFull, Some(Roots::System)));
    let all = tls("SSLMode=verify-ca,sslrootcert=/CA,sslcert=/c,sslkey=/k");
    assert_eq!((all.mode, all.roots), (SslMode::VerifyCa, Some(Roots::File("/CA".into()))));
    assert_eq!(all.client, Some(("/c".into(), "/k".into())));
}

#[test]
fn invalid_tls_options_are_refused() {
    for (options, cause) in [
        ("sslmode=on", "`on` is not disable"),
        ("sslmode", "`` is not disable"),
        ("sslmode=require,sslmode=disable", "set twice"),
        ("sslmode=verify-ca", "need sslrootcert"),
        ("sslmode=require,sslrootcert=system", "needs sslmode=verify-full"),
        ("sslrootcert=root.crt", "absolute path"),
        ("sslkey=/k", "set together"),
        ("sslcrl=/crl", "`sslcrl` is refused"),
        ("channel_binding=require", "`channel_binding` is refused"),
        ("sslpassword=hunter2", "`sslpassword` is refused"),
    ] {
        let error = storage_error(&with_options(options));
        assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn tls_options_that_do_not_protect_cause_a_warning() {
    for (options, cause) in [
        ("sslrootcert=/ca", "used without TLS"),
        ("sslmode=disable,sslcert=/c,sslkey=/k", "no effect with sslmode=disable"),
        ("sslmode=require\nStorageHost=/run/postgresql", "Unix socket"),
        ("sslmode=require\nStorageType=sqlite", "without PostgreSQL"),
    ] {
        let warnings = parse(&with_options(options)).unwrap().warnings;
        assert!(warnings.iter().any(|warning| warning.message.contains(cause)), "{warnings:?}");
    }
}

#[test]
fn the_password_is_never_shown() {
    assert!(!format!("{:?}", parse("StoragePass=hunter2").unwrap()).contains("hunter2"));
    let error = parse("StoragePass=open sesame").unwrap_err();
    assert!(error.contains("quote a password") && !error.contains("sesame"), "{error}");
}
