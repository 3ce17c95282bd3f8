//! Configless mode: fetches a node's configuration from a controller.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use flurm_rt::Env;
use flurm_wire::Message;
use flurm_wire::messages::{ConfigFile, ConfigRequest};

use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::munge::UID_ANY;
use crate::auth::settings::{AuthSettings, Own};
use crate::net::rpc::{Rpc, return_code};

/// Marks the requester as a node daemon (slurm_protocol_defs.h).
const CONFIG_REQUEST_SLURMD: u32 = 1;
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
    own: &Own,
    socket: Option<&Path>,
) -> Result<Vec<File>, String> {
    let settings = AuthSettings::without_conf(&env, socket, own).await;
    let auth = Auth::load(env.clone(), settings).await?;
    let message = Message::RequestConfig(ConfigRequest { flags: CONFIG_REQUEST_SLURMD, port: 0 });
    // SlurmUser is unknown until the configuration arrives.
    let reply = Rpc::new(env, AuthCell::new(auth)).call(addr, &message, UID_ANY, ANSWER_MAX).await;
    match reply.map_err(|error| error.to_string())? {
        Message::ResponseConfig(response) => {
            response.config_files.unwrap_or_default().into_iter().filter_map(file).collect()
        }
        other => match return_code(&other) {
            Ok(errno) => Err(format!("{addr}: {errno}")),
            Err(error) => Err(format!("{addr}: {error}")),
        },
    }
}

/// Converts a received file; `None` if the controller does not have it. An unsafe name fails the
/// whole fetch.
fn file(sent: ConfigFile) -> Option<Result<File, String>> {
    if !sent.exists {
        return None;
    }
    let name = sent.file_name.unwrap_or_default();
    if name.is_empty() || name.starts_with('.') || name.contains(['/', '\0']) {
        return Some(Err(format!("the controller sent a file named {name:?}")));
    }
    let text = sent.file_content.unwrap_or_default();
    Some(Ok(File { name, text, executable: sent.execute }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(name: &str, exists: bool) -> Option<Result<File, String>> {
        let file_name = Some(name.to_owned());
        file(ConfigFile { exists, execute: false, file_name, file_content: Some("x".to_owned()) })
    }

    #[test]
    fn names_cannot_escape_the_directory() {
        assert_eq!(sent("gres.conf", true).unwrap().unwrap().name, "gres.conf");
        assert_eq!(sent("gres.conf", false), None);
        for name in ["", "..", ".hidden", "../slurm.conf", "/etc/passwd", "a\0"] {
            assert!(sent(name, true).unwrap().is_err(), "{name:?}");
        }
    }
}
