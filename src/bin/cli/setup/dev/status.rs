//! `flurm dev status`.

use std::process::ExitCode;

use super::config::Config;
use super::directory::Directory;
use super::error::DevError;
use super::members::{self, Role};
use crate::cli::operate::table;
use crate::cli::setup::files;

/// Lists the cluster's daemons. Fails unless all of them run.
pub(super) fn print(dir: &Directory) -> Result<ExitCode, DevError> {
    let _lock = dir.open()?;
    if !files::exists(&dir.slurm_conf()) {
        return Err(DevError::NoCluster(dir.path().to_path_buf()));
    }
    let (conf, running) = (Config::read(dir)?.conf, members::find(dir));
    let mut daemons = vec![("munged", "munged", Role::Munged)];
    for host in &conf.controllers {
        daemons.push((&host.name, "flurmctld", Role::Controller(host.name.clone())));
    }
    for node in &conf.nodes {
        daemons.push((&node.name, "flurmd", Role::Node(node.name.clone())));
    }
    let (mut rows, mut stopped) = (Vec::new(), 0);
    for (name, program, role) in daemons {
        let found = running.iter().find(|(other, _)| *other == role);
        stopped += usize::from(found.is_none());
        let pid = found.map_or("stopped".to_owned(), |(_, process)| process.pid.to_string());
        rows.push([name.to_owned(), program.to_owned(), pid, dir.log(name).display().to_string()]);
    }
    println!("SLURM_CONF={}\n", dir.slurm_conf().display());
    println!("{}", table(["NAME", "DAEMON", "PID", "LOG"], &rows));
    if stopped == 0 {
        println!("The cluster is up.");
        return Ok(ExitCode::SUCCESS);
    }
    let state = if stopped == rows.len() { "down" } else { "partly down" };
    println!(
        "The cluster is {state}; start it with `flurm dev up --dir {}`.",
        dir.path().display()
    );
    Ok(ExitCode::FAILURE)
}
