//! `flurm migrate check` and `flurm migrate import`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use flurm_conf::{Conf, InvalidConf};
use flurm_host::controller::recovery::{self, SLURM_JOB_STATE, Stopped};
use flurm_migrate::import::{self, Converted, Source};
use flurm_migrate::slurm_state::read_jobs;
use flurm_rt::{Clock, Ident};
use flurm_rt_tokio::{SystemClock, Tokio, Users};
use tokio::runtime::Runtime;

use super::error::MigrateError;
use super::{report, slurmctld};
use crate::cli::conf_check;
use crate::conf_files;
use crate::daemon::{drop_privileges, startup};

/// The options of `flurm migrate import`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Options {
    /// The controller whose data directory is written (default: the hostname).
    #[arg(long, value_name = "NAME")]
    host: Option<String>,
    /// Import although the things listed as "cannot be carried" will be lost.
    #[arg(long)]
    accept_losses: bool,
}

type NameAndGroups = (String, Vec<u32>);

/// `StateSaveLocation` and this host's name service.
struct Directory<'a> {
    path: PathBuf,
    runtime: &'a Runtime,
    users: RefCell<BTreeMap<u32, Option<NameAndGroups>>>,
    /// The first failure other than a missing file or name. It must not pass for an absence.
    failure: RefCell<Option<String>>,
}

impl Directory<'_> {
    fn found<T>(&self, subject: &str, result: std::io::Result<Option<T>>) -> Option<T> {
        result.unwrap_or_else(|error| {
            self.failure.borrow_mut().get_or_insert(format!("could not read {subject}: {error}"));
            None
        })
    }
}

impl Source for Directory<'_> {
    fn file(&self, path: &str) -> Option<Vec<u8>> {
        let path = self.path.join(path);
        match across_save(&path, |path| std::fs::read(path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => self.found(&path.to_string_lossy(), read.map(Some)),
        }
    }

    fn user(&self, uid: u32) -> Option<NameAndGroups> {
        let look_up = || {
            let user = self.runtime.block_on(Users.user_by_id(uid));
            self.found(&format!("user {uid}"), user).map(|user| (user.name, user.groups))
        };
        self.users.borrow_mut().entry(uid).or_insert_with(look_up).clone()
    }

    fn group_id(&self, name: &str) -> Option<u32> {
        self.found(&format!("group {name}"), self.runtime.block_on(Users.group_id(name)))
    }
}

/// Accesses a state file that slurmctld may be saving. It links the file to `NAME.old` and unlinks
/// it before it links the new one, so the name is missing for a moment.
fn across_save<T>(path: &Path, access: impl Fn(&Path) -> std::io::Result<T>) -> std::io::Result<T> {
    const RETRIES: u32 = 50;
    const PAUSE: Duration = Duration::from_millis(20);
    for _ in 0..RETRIES {
        match access(path) {
            Err(error)
                if error.kind() == ErrorKind::NotFound && path.with_extension("old").exists() =>
            {
                std::thread::sleep(PAUSE);
            }
            result => return result,
        }
    }
    access(path)
}

pub(super) fn runtime() -> Result<Runtime, MigrateError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(MigrateError::from)
}

pub(super) fn convert(
    runtime: &Runtime,
    path: &Path,
    conf: &Conf,
) -> Result<Converted, MigrateError> {
    let config = runtime
        .block_on(recovery::initial_config(Tokio::new(), path, &startup::own()))
        .map_err(MigrateError::import)?;
    let location = &conf.paths.state_save_location;
    let (users, failure) = Default::default();
    let directory = Directory { path: location.into(), runtime, users, failure };
    let converted = import::convert(&directory, config, SystemClock.wall());
    match directory.failure.into_inner() {
        Some(failure) => Err(MigrateError::Lookup(failure)),
        None => {
            converted.map_err(|source| MigrateError::Convert { location: location.clone(), source })
        }
    }
}

/// Checks the configuration, and converts the state without writing it.
pub(super) fn check(path: &Path) -> Result<ExitCode, MigrateError> {
    println!("Configuration:");
    let verdict = conf_check::run(path, conf_check::Options::default());
    let Ok(conf) = conf_files::slurm_conf(path) else { return Ok(ExitCode::FAILURE) };
    print!("{}", report::controllers(&conf));
    let jobs = Path::new(&conf.paths.state_save_location).join(SLURM_JOB_STATE);
    if verdict != ExitCode::SUCCESS {
        return Err(MigrateError::Unchecked);
    }
    if across_save(&jobs, Path::metadata).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Err(MigrateError::JobStateMissing(jobs.to_path_buf()));
    }
    let converted = convert(&runtime()?, path, &conf)?;
    print!("\n{}", report::state(&converted));
    if converted.findings.lost_count() > 0 {
        println!("`flurm migrate import` would need --accept-losses.");
        return Ok(ExitCode::FAILURE);
    }
    println!("The state can be imported.");
    Ok(ExitCode::SUCCESS)
}

/// Makes Slurm's state that of this host's controller.
pub(super) fn import(path: &Path, options: &Options) -> Result<ExitCode, MigrateError> {
    let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
    slurmctld::check_stopped(&conf)?;
    let (runtime, location) = (runtime()?, &conf.paths.state_save_location);
    runtime.block_on(drop_privileges(&conf.slurm_user))?;
    // Opening the data directory creates it, so state of an unknown release is refused first.
    if let Ok(bytes) = std::fs::read(Path::new(location).join(SLURM_JOB_STATE)) {
        read_jobs(&bytes).map_err(|error| MigrateError::Convert {
            location: location.clone(),
            source: error.into(),
        })?;
    }
    let (stopped, digest) = runtime.block_on(async {
        let host = options.host.as_deref();
        let stopped = Stopped::open(Tokio::new(), path, &startup::own(), host)
            .await
            .map_err(MigrateError::import)?;
        stopped.check_importable().await.map_err(MigrateError::import)?;
        let digest = stopped.slurm_digest().await.map_err(MigrateError::import)?;
        Ok::<_, MigrateError>((stopped, digest))
    })?;
    let digest = digest.ok_or_else(|| MigrateError::NoState(location.clone()))?;
    let converted = convert(&runtime, path, &conf)?;
    print!("{}", report::state(&converted));
    if converted.findings.lost_count() > 0 && !options.accept_losses {
        return Err(MigrateError::Losses);
    }
    slurmctld::check_stopped(&conf)?;
    runtime.block_on(stopped.import(&converted.cluster, &digest)).map_err(MigrateError::import)?;
    println!(
        "Imported into {}. Slurm's files are unchanged.\n\
         Start flurmctld on {}, then on the other controllers. Do not start slurmctld again.",
        stopped.folder().display(),
        stopped.name()
    );
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_file_is_read_again_only_during_a_save() {
        let dir = std::env::temp_dir().join(format!("flurm-save-{}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let path = dir.join("job_state");
        let read_then_save = |path: &Path| {
            let read = std::fs::read(path);
            std::fs::write(path, "new").unwrap();
            read
        };
        assert_eq!(across_save(&path, read_then_save).unwrap_err().kind(), ErrorKind::NotFound);
        std::fs::rename(&path, dir.join("job_state.old")).unwrap();
        assert_eq!(across_save(&path, read_then_save).unwrap(), b"new");
        std::fs::remove_dir_all(dir).unwrap();
    }
}
