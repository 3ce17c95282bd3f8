//! TLS to a real server. psql, with the same options, says whether a connection must succeed and
//! whether it must be encrypted.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use flurm_base::database_tls::{DatabaseTls, Roots, SslMode};
use flurm_sql::{Engine, Reader, Server, Source};
use flurm_store::StoreError;
use flurm_tests::database;
use flurm_tests::wait::eventually;

use crate::fixture::{Fixture, Kind, SCHEMA};

const ANY: &str = "host all all 127.0.0.1/32 trust";
const ONLY_TLS: &str = "hostssl all all 127.0.0.1/32 trust";
const ONLY_PLAIN: &str = "hostnossl all all 127.0.0.1/32 trust";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Refused,
    Plain,
    Encrypted,
}

struct Site(Fixture);

impl Site {
    fn new(certificates: &str) -> Self {
        let db = Fixture::new(Kind::Postgresql);
        let mut script = Command::new("bash");
        script.args(["-c", include_str!("certificates.sh"), "-", certificates]);
        let output = script.current_dir(&db.directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Self(db)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.directory.join(name)
    }

    fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    /// Reloads the server with a certificate, a `pg_hba.conf` and further settings.
    fn serve(&self, certificate: &str, rules: &str, settings: &str) {
        for (from, to) in [(certificate, "server"), ("root", "root")] {
            for kind in ["crt", "key"] {
                let mut install = Command::new("install");
                install
                    .args(["-o", "postgres", "-m", "600"])
                    .arg(self.path(&format!("{from}.{kind}")));
                assert!(
                    install.arg(self.path(&format!("db/{to}.{kind}"))).status().unwrap().success()
                );
            }
        }
        let settings = format!("log_connections=on\nssl=on\n{settings}\n");
        fs::write(self.path("db/postgresql.auto.conf"), settings).unwrap();
        fs::write(self.path("db/pg_hba.conf"), format!("{rules}\n")).unwrap();
        // The server accepts no connection between this message and the end of the reload.
        let reloads = || self.log().matches("received SIGHUP").count();
        let before = reloads();
        self.0.server.as_ref().unwrap().signal("HUP");
        eventually(
            "the server reloads",
            || if reloads() > before { Ok(()) } else { Err("not yet") },
        );
    }

    /// Empty names stand for no file.
    fn tls(&self, mode: SslMode, root: &str, client: &str) -> DatabaseTls {
        let mut tls = DatabaseTls::DEFAULT;
        let file = |name: &str, kind: &str| self.path(&format!("{name}.{kind}"));
        tls.mode = mode;
        tls.roots = (!root.is_empty()).then(|| Roots::File(file(root, "crt")));
        tls.client = (!client.is_empty()).then(|| (file(client, "crt"), file(client, "key")));
        tls
    }

    fn connect(&self, hosts: &str, tls: &DatabaseTls) -> Result<(), StoreError> {
        let server = Server { hosts: hosts.into(), ..self.0.address() };
        let source = Source::new(Engine::Postgresql(server), &SCHEMA).with_tls(tls.clone());
        Reader::new(Arc::new(source)).begin()
    }

    fn refusal(&self, hosts: &str, tls: &DatabaseTls) -> String {
        match self.connect(hosts, tls) {
            Err(StoreError::Unreadable(text)) => text,
            other => panic!("{hosts} {tls:?}: {other:?}"),
        }
    }

    fn psql(&self, host: &str, tls: &DatabaseTls) -> bool {
        let mode = SslMode::NAMES.iter().find(|(_, mode)| *mode == tls.mode).unwrap().0;
        let mut psql = database::psql(host, self.0.address().port);
        psql.env("HOME", &self.0.directory).env("PGSSLMODE", mode);
        if let Some(Roots::File(path)) = &tls.roots {
            psql.env("PGSSLROOTCERT", path);
        }
        if let Some((chain, key)) = &tls.client {
            psql.env("PGSSLCERT", chain).env("PGSSLKEY", key);
        }
        psql.args(["-c", ""]).output().unwrap().status.success()
    }

    /// What the server logged about the last connection.
    fn outcome(&self, is_connected: bool) -> Outcome {
        let log = self.log();
        assert!(!log.contains("not reloaded"), "{log}");
        match log.lines().rfind(|line| line.contains("connection authorized")) {
            _ if !is_connected => Outcome::Refused,
            Some(line) if line.contains("SSL enabled") => Outcome::Encrypted,
            _ => Outcome::Plain,
        }
    }

    /// Returns the outcome, which must be that of psql. No refusal may look like an outage.
    fn compare(&self, case: &str, host: &str, tls: &DatabaseTls) -> Outcome {
        let expected = self.outcome(self.psql(host, tls));
        let result = self.connect(host, tls);
        let is_outage = matches!(result, Err(StoreError::Unavailable(_)));
        let is_same = self.outcome(result.is_ok()) == expected;
        assert!(is_same && !is_outage, "{case}, {host}, {tls:?}: {result:?}; psql: {expected:?}");
        expected
    }
}

#[test]
fn every_mode_negotiates_as_libpq_does() {
    let site = Site::new("");
    let mut seen = Vec::new();
    for (rules, settings) in [(ANY, "ssl=off"), (ANY, ""), (ONLY_TLS, ""), (ONLY_PLAIN, "")] {
        site.serve("v1", rules, settings);
        for &(_, mode) in SslMode::NAMES {
            for root in ["", "root", "other"] {
                let case = format!("{rules} {settings}");
                seen.push(site.compare(&case, "localhost", &site.tls(mode, root, "")));
            }
        }
    }
    assert!(
        [Outcome::Refused, Outcome::Plain, Outcome::Encrypted].iter().all(|it| seen.contains(it))
    );
}

#[test]
fn host_names_match_as_in_libpq() {
    let site = Site::new("names");
    let tls = site.tls(SslMode::VerifyFull, "root", "");
    for certificate in ["v1", "dns", "ip", "elsewhere", "wildcard", "two-labels"] {
        site.serve(certificate, ANY, "");
        for host in ["localhost", "127.0.0.1"] {
            site.compare(certificate, host, &tls);
        }
    }
    assert!(site.refusal("127.0.0.1", &tls).contains("does not match the host 127.0.0.1"));
    let tls = site.tls(SslMode::VerifyCa, "root", "");
    assert_eq!(site.compare("any name", "localhost", &tls), Outcome::Encrypted);
}

#[test]
fn chains_are_verified_as_in_libpq() {
    let site = Site::new("chains");
    for (certificate, root, expected) in [
        ("self", "self", Outcome::Encrypted),
        ("self", "root", Outcome::Refused),
        ("self-v1", "self-v1", Outcome::Encrypted),
        ("self-leaf", "self-leaf", Outcome::Encrypted),
        ("below-leaf", "self-leaf", Outcome::Refused),
        ("v1", "v1", Outcome::Refused),
        ("chained", "root", Outcome::Encrypted),
        ("chained", "middle", Outcome::Refused),
        ("below-middle-leaf", "root", Outcome::Refused),
        ("outside", "root", Outcome::Refused),
        ("expired", "root", Outcome::Refused),
        ("below-old", "old-root", Outcome::Refused),
        ("for-clients", "root", Outcome::Refused),
    ] {
        site.serve(certificate, ANY, "");
        let tls = site.tls(SslMode::VerifyCa, root, "");
        assert_eq!(site.compare(certificate, "localhost", &tls), expected, "{certificate}, {root}");
        site.compare(certificate, "localhost", &site.tls(SslMode::VerifyFull, root, ""));
        site.connect("localhost", &site.tls(SslMode::Require, "", "")).unwrap();
    }
    site.serve("outside-v1", ANY, "");
    let text = site.refusal("localhost", &site.tls(SslMode::VerifyFull, "root", ""));
    assert!(text.contains("NameConstraintViolation"), "{text}");
}

#[test]
fn clients_authenticate_as_in_libpq() {
    let site = Site::new("clients");
    let compare =
        |client| site.compare(client, "localhost", &site.tls(SslMode::VerifyFull, "root", client));
    site.serve("v1", "hostssl all all 127.0.0.1/32 scram-sha-256", "");
    assert_eq!(compare(""), Outcome::Encrypted);
    site.serve(
        "v1",
        "hostssl all all 127.0.0.1/32 scram-sha-256",
        "ssl_max_protocol_version='TLSv1.2'",
    );
    assert_eq!(compare(""), Outcome::Encrypted);
    let server = Server { password: None, ..site.0.address() };
    let result = Reader::new(Arc::new(Source::new(Engine::Postgresql(server), &SCHEMA))).begin();
    assert!(
        matches!(result, Err(StoreError::Unreadable(text)) if text.contains("password missing"))
    );
    site.serve("v1", "hostssl all all 127.0.0.1/32 cert", "ssl_ca_file='root.crt'");
    assert_eq!(compare("client"), Outcome::Encrypted);
    assert_eq!([compare(""), compare("v1")], [Outcome::Refused; 2]);
    // The server resets the connection after its alert, which may then be lost.
    assert!(site.connect("localhost", &site.tls(SslMode::Require, "", "stranger")).is_err());
}

#[test]
fn a_unix_socket_never_uses_tls() {
    let site = Site::new("");
    site.serve("v1", "local all all trust", "");
    let (socket, tls) = (site.path("db"), site.tls(SslMode::VerifyFull, "missing", ""));
    assert_eq!(site.compare("socket", socket.to_str().unwrap(), &tls), Outcome::Plain);
}

#[test]
fn bad_files_are_refused_even_while_the_server_is_down() {
    let mut site = Site::new("clients");
    // A host that is down does not hide the refusal of another.
    let down = site.path("no-socket");
    let hosts = format!("127.0.0.1,{}", down.display());
    let required = site.tls(SslMode::Require, "", "");
    assert!(site.refusal(&hosts, &required).contains("server does not support TLS"));
    site.0.kill_server();
    assert!(matches!(site.connect(&hosts, &required), Err(StoreError::Unavailable(_))));
    fs::write(site.path("empty.crt"), "").unwrap();
    fs::copy(site.path("root.key"), site.path("client.key")).unwrap();
    fs::write(site.path("other.key"), "").unwrap();
    fs::set_permissions(site.path("v1.key"), Permissions::from_mode(0o644)).unwrap();
    for (root, client, cause) in [
        ("missing", "", "cannot read sslrootcert"),
        ("empty", "", "holds no PEM certificate"),
        ("", "client", "is not the key"),
        ("", "other", "holds no unencrypted PEM key"),
        ("", "v1", "has mode 644"),
    ] {
        let text = site.refusal("127.0.0.1", &site.tls(SslMode::Require, root, client));
        assert!(text.contains(cause), "{text}");
    }
}

/// Runs itself again, to set the variable that names the system's roots.
#[test]
fn the_roots_of_the_system_are_trusted_on_request() {
    const NAME: &str = "tls::the_roots_of_the_system_are_trusted_on_request";
    let Some(bundle) = std::env::var_os("FLURM_TEST_BUNDLE") else {
        let bundle = std::env::temp_dir().join(format!("flurm-sql-{}.crt", std::process::id()));
        let mut again = Command::new(std::env::current_exe().unwrap());
        again.args(["--exact", NAME]).env("FLURM_TEST_BUNDLE", &bundle);
        let output = again.env("SSL_CERT_FILE", &bundle).output().unwrap();
        let _ = fs::remove_file(bundle);
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("1 passed"), "{text}");
    };
    let site = Site::new("");
    site.serve("v1", ONLY_TLS, "");
    let mut tls = site.tls(SslMode::VerifyFull, "", "");
    tls.roots = Some(Roots::System);
    fs::copy(site.path("other.crt"), &bundle).unwrap();
    assert!(site.refusal("localhost", &tls).contains("the server's certificate"));
    fs::copy(site.path("root.crt"), &bundle).unwrap();
    site.connect("localhost", &tls).unwrap();
}
