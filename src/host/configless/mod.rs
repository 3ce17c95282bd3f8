//! Configless mode: a node fetches its configuration from a controller.

pub(crate) mod cache;
mod error;
pub(crate) mod serve;

pub use self::cache::{CACHE_DIR, write_cache};

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::slurm::CONFIG_REQUEST_SLURMD;
use flurm_conf::Conf;
use flurm_node::trial::SERVED;
use flurm_rt::{Clock, Env};
use flurm_wire::Message;
use flurm_wire::messages::{ConfigFile, ConfigRequest};

use self::error::ConfiglessError;
use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::{AuthSettings, ProcessIdentity};
use crate::net::controllers::is_refused;
use crate::net::rpc::{Rpc, RpcError, return_code};

/// Files served to clients and nodes, in addition to slurm.conf and its includes.
pub const CLIENT_FILES: [&str; 5] =
    ["plugstack.conf", "topology.conf", "topology.yaml", "oci.conf", "cli_filter.lua"];
/// Files served to nodes only.
pub const NODE_FILES: [&str; 8] = [
    "cgroup.conf",
    "gres.conf",
    "acct_gather.conf",
    "job_container.conf",
    "namespace.yaml",
    "mpi.conf",
    "helpers.conf",
    "flurm.conf",
];
/// Reply timeout; the controller may hold the request during an election.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// One file of the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// File name without a directory.
    pub name: String,
    /// File content.
    pub text: String,
    /// Whether the file is executable.
    pub executable: bool,
}

/// Fetches a node's files from the controller at `addr`, using auth/slurm if a key is present and
/// MUNGE otherwise. `socket` overrides munged's socket path.
pub async fn fetch<E: Env>(
    env: E,
    addr: SocketAddr,
    own: &ProcessIdentity,
    socket: Option<&Path>,
) -> Result<Vec<File>, ConfiglessError> {
    let settings = AuthSettings::without_conf(&env, socket, own).await;
    let auth = Auth::load(env.clone(), settings).await?;
    let message = Message::RequestConfig(ConfigRequest { flags: CONFIG_REQUEST_SLURMD, port: 0 });
    // SlurmUser is unknown until the configuration arrives.
    let rpc = Rpc::new(env.clone(), AuthCell::new(auth));
    let mut reply = Err(RpcError::NotSent("no release".to_owned()));
    // slurmctld drops or refuses a request in a newer release than its own.
    for release in SERVED.into_iter().rev() {
        let began = env.clock().monotonic();
        reply = rpc.call_in(release, addr, &message, UID_ANY, ANSWER_MAX).await;
        let is_prompt = (env.clock().monotonic() - began).duration() < ANSWER_MAX;
        match &reply {
            Ok(reply) if is_refused(reply) => {}
            Err(RpcError::NoReply(_)) if is_prompt => {}
            Ok(_) | Err(_) => break,
        }
    }
    files_of(reply?).map_err(|error| ConfiglessError::Reply { addr, source: Box::new(error) })
}

fn files_of(reply: Message) -> Result<Vec<File>, ConfiglessError> {
    match reply {
        Message::ResponseConfig(response) => {
            response.config_files.unwrap_or_default().into_iter().filter_map(file).collect()
        }
        other => Err(ConfiglessError::Refused(return_code(&other)?)),
    }
}

/// Returns the programs that nodes run around jobs and tasks.
fn scripts(conf: &Conf) -> impl Iterator<Item = &String> {
    let paths = &conf.paths;
    let of_tasks = [&paths.task_prolog, &paths.task_epilog];
    paths.prolog.iter().chain(&paths.epilog).chain(of_tasks).filter(|name| !name.is_empty())
}

/// Makes relative script names refer to files beside slurm.conf, where a configless node gets them.
pub(crate) fn locate_scripts(conf: &mut Arc<Conf>, conf_path: &Path) {
    if scripts(conf).all(|name| name.starts_with('/')) {
        return;
    }
    let (dir, paths) = (conf_path.parent().unwrap_or(conf_path), &mut Arc::make_mut(conf).paths);
    let of_tasks = [&mut paths.task_prolog, &mut paths.task_epilog];
    let names = paths.prolog.iter_mut().chain(&mut paths.epilog).chain(of_tasks);
    for name in names.filter(|name| !name.is_empty()) {
        *name = dir.join(&name).to_string_lossy().into_owned();
    }
}

fn is_plain_name(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains(['/', '\0'])
}

/// Converts a received file; `None` if the controller does not have it. An unsafe name fails the
/// whole fetch.
fn file(sent: ConfigFile) -> Option<Result<File, ConfiglessError>> {
    if !sent.exists {
        return None;
    }
    let name = sent.file_name.unwrap_or_default();
    if !is_plain_name(&name) {
        return Some(Err(ConfiglessError::InvalidName(name.clone())));
    }
    let text = sent.file_content.unwrap_or_default();
    Some(Ok(File { name, text, executable: sent.execute }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(name: &str, exists: bool) -> Option<Result<File, ConfiglessError>> {
        let file_name = Some(name.to_owned());
        file(ConfigFile { exists, execute: false, file_name, file_content: Some("x".to_owned()) })
    }

    #[test]
    fn names_cannot_escape_the_directory() {
        assert_eq!(sent("gres.conf", true).unwrap().unwrap().name, "gres.conf");
        assert!(sent("gres.conf", false).is_none());
        for name in ["", "..", ".hidden", "../slurm.conf", "/etc/passwd", "a\0"] {
            assert!(sent(name, true).unwrap().is_err(), "{name:?}");
        }
    }
}
