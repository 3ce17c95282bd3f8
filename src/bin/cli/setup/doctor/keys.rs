//! Checks key files and munged, and whether the daemons accept this host's credentials.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use flurm_host::keyring::{KEY_BYTES_MIN, Keyring};
use flurm_host::munge::{self, Munge, UID_ANY};
use flurm_rt_tokio::Tokio;

use super::report::Section;
use super::site::{Daemon, Kind, Site, names};
use super::survey::{Answer, Survey};
use crate::cli::explain::caller;

/// munged's default key.
const MUNGE_KEY: &str = "/etc/munge/munge.key";
/// The shortest key that munged accepts.
const MUNGE_KEY_BYTES_MIN: usize = 32;

/// The requirements on a key file.
struct Rule {
    /// Mode bits that must be clear.
    forbidden: u32,
    /// The account that reads it, if it is known and not root.
    reader: Option<(u32, Vec<u32>)>,
    bytes_min: usize,
}

/// Checks this host's keys. Returns whether it can sign a request.
pub(super) async fn check_local(site: &Site, out: &mut Section<'_>) -> bool {
    let conf = &site.conf;
    if site.runs(Kind::Controller) && conf.auth_alt_types.iter().any(|it| it.ends_with("jwt")) {
        let given = |name| conf.auth_alt_parameters.value(name).map(PathBuf::from);
        let default = Path::new(&conf.paths.state_save_location).join("jwt_hs256.key");
        if let Some(key) = given("jwt_key").or(given("jwks").is_none().then_some(default)) {
            check_file(&key, &slurm_rule(site, 0o007, flurm_host::jwt::KEY_BYTES_MIN), out);
        }
        if let Some(keys) = given("jwks") {
            check_file(&keys, &slurm_rule(site, 0o002, 1), out);
            if given("issuer").is_none() || given("audience").is_none() {
                let message =
                    "tokens that the issuer of jwks= has made for other applications are accepted";
                out.warn(message, "add issuer= and audience= to AuthAltParameters");
            }
        }
    }
    match conf.auth_type.rsplit('/').next() {
        Some("none") => {
            let message = "with AuthType=auth/none, anyone who reaches a daemon can act as root";
            out.warn(message, "use auth/munge or auth/slurm");
            true
        }
        Some("slurm") => check_auth_slurm(site, out),
        _ => check_munge(site, out).await,
    }
}

async fn check_munge(site: &Site, out: &mut Section<'_>) -> bool {
    let socket = Path::new(site.conf.munge_socket().unwrap_or(munge::SOCKET_DEFAULT));
    let munge = Munge::new(Tokio::new(), socket);
    let round_trip = async { munge.open(&munge.make(&[], UID_ANY, 0).await?).await }.await;
    let is_default = site.conf.munge_socket().is_none_or(|it| it.ends_with(munge::SOCKET_DEFAULT));
    let key = if is_default { MUNGE_KEY.into() } else { socket.with_file_name("munge.key") };
    // A working munged may have been given any other key file.
    if key.exists() || is_default && round_trip.is_err() {
        let owner = key.parent().and_then(|dir| dir.metadata().ok()).map(|dir| dir.uid());
        let reader = owner.filter(|uid| *uid != 0).map(|uid| (uid, Vec::new()));
        check_file(&key, &Rule { forbidden: 0o077, reader, bytes_min: MUNGE_KEY_BYTES_MIN }, out);
    }
    match &round_trip {
        Ok(_) => out.ok(format!("munged answers at {}", socket.display())),
        Err(error) => out.fail(
            format!("{}: {error}", socket.display()),
            "start munged (`systemctl enable --now munge`, or `flurm dev up` for a local cluster)",
        ),
    }
    round_trip.is_ok()
}

fn check_auth_slurm(site: &Site, out: &mut Section<'_>) -> bool {
    let caller = caller();
    let dirs = [site.path.with_file_name(""), PathBuf::from("/etc/slurm")];
    let find = |given: &Option<PathBuf>, name: &str| {
        given.clone().or_else(|| dirs.iter().map(|dir| dir.join(name)).find(|it| it.exists()))
    };
    let jwks = find(&caller.own.keys.jwks, "slurm.jwks");
    let key = jwks.clone().or_else(|| find(&caller.own.keys.key, "slurm.key"));
    let key = key.unwrap_or_else(|| site.path.with_file_name("slurm.key"));
    check_file(&key, &slurm_rule(site, 0o007, KEY_BYTES_MIN), out);
    let parsed = jwks.and_then(|path| std::fs::read(path).ok()).map(|it| Keyring::from_jwks(&it));
    if let Some(Err(text)) = parsed {
        out.fail(format!("{}: {text}", key.display()), "copy the file from a working host");
    }
    let connects = |socket: &PathBuf| std::os::unix::net::UnixStream::connect(socket).is_ok();
    let has_server = caller.sockets.iter().any(connects);
    if !has_server {
        let message = "no SACK server runs here, so clients get no credentials";
        match site.daemons.iter().any(|daemon| daemon.is_local) {
            true => out.warn(message, "start this host's flurmctld or flurmd"),
            false => out.fail(message, "start Slurm's sackd"),
        }
    }
    has_server
}

/// The rule for a key that controllers read as SlurmUser.
fn slurm_rule(site: &Site, forbidden: u32, bytes_min: usize) -> Rule {
    let user = site.slurm_user.as_ref().filter(|it| it.uid != 0 && site.runs(Kind::Controller));
    Rule { forbidden, reader: user.map(|user| (user.uid, user.groups.clone())), bytes_min }
}

fn check_file(path: &Path, rule: &Rule, out: &mut Section<'_>) {
    let shown = path.display();
    let found = match path.metadata() {
        Ok(found) => found,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return out.skip(format!("only root can examine {shown}"));
        }
        Err(error) => {
            let remedy = "copy the cluster's key there; `flurm init` creates one for a new cluster";
            return out.fail(format!("{shown}: {error}"), remedy);
        }
    };
    let (mode, owner) = (found.mode() & 0o777, found.uid());
    let is_denied = |(uid, groups): &&(u32, Vec<u32>)| {
        let by_group = groups.contains(&found.gid()) && mode & 0o040 != 0;
        owner != *uid && !by_group && mode & 0o004 == 0
    };
    if mode & rule.forbidden != 0 {
        let message = format!("{shown} is open to other users (mode {mode:04o})");
        out.fail(message, format!("chmod 600 {shown}, and replace the key if it has leaked"));
    } else if let Some((uid, _)) = rule.reader.as_ref().filter(is_denied) {
        let message = format!("{shown} belongs to uid {owner}, but uid {uid} must read it");
        out.fail(message, format!("chown {uid} {shown}"));
    } else if found.len() < rule.bytes_min as u64 {
        let message = format!("{shown} has {} bytes, and needs {}", found.len(), rule.bytes_min);
        out.fail(message, "create a new key from /dev/urandom, and copy it to every host");
    } else {
        out.ok(format!("{shown} has mode {mode:04o} and owner {owner}"));
    }
}

/// Reports which daemons accept this host's credentials.
pub(super) fn check_peers(site: &Site, survey: &Survey, out: &mut Section<'_>) {
    let mut refusals: BTreeMap<&str, Vec<&Daemon>> = BTreeMap::new();
    for (daemon, answer) in &survey.daemons {
        if let Answer::Refused(text) = answer {
            refusals.entry(text).or_default().push(daemon);
        }
    }
    let is_munge = !site.conf.auth_type.ends_with("slurm");
    let restart = if is_munge { "restart munged" } else { "restart the daemon" };
    for (text, daemons) in &refusals {
        out.fail(
            format!("this host's credential is refused by {}: {text}", names(daemons.clone())),
            format!(
                "install the same key there and {restart}; if it is the same, compare the clocks"
            ),
        );
    }
    match names(survey.replies().map(|(daemon, _)| daemon)).as_str() {
        "" if refusals.is_empty() => out.skip("no daemon could be asked to verify a credential"),
        "" => {}
        accepting => out.ok(format!("this host's credential is accepted by {accepting}")),
    }
}
