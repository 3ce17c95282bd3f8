//! `flurm init`: writes the configuration and the key of a new cluster.

pub(crate) mod error;
mod hosts;
mod text;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_rt::Ident;
use flurm_rt_tokio::Users;

use self::error::InitError;
use self::hosts::Hosts;
use super::files::{self, PUBLIC};
use super::hardware::NodeSize;
use crate::daemon::startup::own_uid;

/// Maximum length of `ClusterName` with accounting (slurm.conf(5)).
const CLUSTER_NAME_MAX: usize = 40;

/// How daemons and clients authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Auth {
    /// MUNGE, which all Slurm clients support.
    Munge,
    /// auth/slurm, for clients of 23.11 or later.
    Slurm,
}

/// Options of `flurm init`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Options {
    /// Host names of the controllers, such as 'c[1-3]'. Three survive the loss of one.
    #[arg(long, value_name = "HOSTLIST")]
    controllers: String,
    /// Host names of the nodes, such as 'n[01-16]'.
    #[arg(long, value_name = "HOSTLIST")]
    nodes: String,
    /// Addresses of the controllers, in the same order (default: their names).
    #[arg(long, value_name = "HOSTLIST")]
    controller_addrs: Option<String>,
    /// Addresses of the nodes, in the same order (default: their names).
    #[arg(long, value_name = "HOSTLIST")]
    node_addrs: Option<String>,
    #[command(flatten)]
    size: NodeSize,
    /// ClusterName.
    #[arg(long, value_name = "NAME", default_value = "cluster", value_parser = cluster_name)]
    cluster_name: String,
    /// SlurmUser, which the controllers run as.
    #[arg(long, value_name = "USER", default_value = "slurm", value_parser = user_name)]
    slurm_user: String,
    /// Authentication.
    #[arg(long, value_enum, value_name = "TYPE", default_value = "munge")]
    auth: Auth,
    /// Directory to write to (default: that of slurm.conf, as for --conf).
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Replace existing configuration files. An existing key is always kept.
    #[arg(long)]
    force: bool,
}

fn cluster_name(text: &str) -> Result<String, InitError> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-".contains(c);
    match text.chars().all(is_plain) && (1..=CLUSTER_NAME_MAX).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err(InitError::ClusterName),
    }
}

fn user_name(text: &str) -> Result<String, InitError> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.@".contains(c);
    match text.chars().all(is_plain) && !text.is_empty() {
        true => Ok(text.to_owned()),
        false => Err(InitError::UserName),
    }
}

impl Auth {
    fn key_file(self) -> &'static str {
        match self {
            Self::Munge => "munge.key",
            Self::Slurm => "slurm.key",
        }
    }
}

/// Writes the files beside `conf`, or in `--dir`, and prints the next steps.
pub(in crate::cli) fn run(conf: &Path, options: &Options) -> Result<ExitCode, InitError> {
    let controllers =
        Hosts::parse("controller", &options.controllers, options.controller_addrs.as_deref())?;
    let nodes = Hosts::parse("node", &options.nodes, options.node_addrs.as_deref())?;
    let conf = options.dir.as_ref().map_or_else(|| conf.to_owned(), |dir| dir.join("slurm.conf"));
    let conf = std::path::absolute(&conf).map_err(InitError::Dir)?;
    let slurm_conf = text::slurm_conf(options, &controllers, &nodes);
    let parsed = flurm_conf::parse(&|_| Ok(slurm_conf.clone()), "slurm.conf");
    parsed.map_err(|found| InitError::Invalid(found.into()))?;
    let contents = [
        (conf.with_file_name("flurm.conf"), text::FLURM_CONF),
        (conf.with_file_name("cgroup.conf"), text::CGROUP_CONF),
        (conf.clone(), &slurm_conf),
    ];
    let present = contents.iter().filter(|(path, _)| files::exists(path));
    let present: Vec<String> = present.map(|(path, _)| path.display().to_string()).collect();
    if !present.is_empty() && !options.force {
        return Err(InitError::Overwrite(present.join(", ")));
    }
    let dir = conf.parent().unwrap_or(Path::new("/"));
    let with_remedy = InitError::Unwritable;
    files::create_dir(dir, 0o755).map_err(with_remedy)?;
    let key = dir.join(options.auth.key_file());
    if files::exists(&key) {
        println!("Kept {}", key.display());
    } else {
        files::write_key(&key).map_err(with_remedy)?;
        give_key_to_slurm_user(&key, options)?;
        println!("Wrote {}", key.display());
    }
    for (path, text) in &contents {
        files::write(path, text.as_bytes(), PUBLIC).map_err(with_remedy)?;
        println!("Wrote {}", path.display());
    }
    print!("\n{}", text::next_steps(options, &conf, &controllers, &nodes));
    if controllers.len() == 2 {
        eprintln!("flurm: warning: two controllers stop when either fails; use one or three");
    }
    Ok(ExitCode::SUCCESS)
}

/// Controllers read slurm.key as SlurmUser. The next steps cover hosts that lack the user so far.
fn give_key_to_slurm_user(key: &Path, options: &Options) -> Result<(), InitError> {
    if options.auth != Auth::Slurm || own_uid() != 0 {
        return Ok(());
    }
    let failed = |source| InitError::Chown {
        key: key.to_path_buf(),
        slurm_user: options.slurm_user.clone(),
        source,
    };
    let ids = super::block_on(async { Users.user_ids(&options.slurm_user).await.map_err(failed) })?;
    let Some((uid, gid)) = ids else { return Ok(()) };
    std::os::unix::fs::lchown(key, Some(uid), Some(gid)).map_err(failed)
}
