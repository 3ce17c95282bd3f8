//! Test harness: runs each case in a subprocess and counts the results.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use flurm_base::BoxError;

/// Time after which a case counts as hung.
const CASE_TIME_MAX: Duration = Duration::from_secs(600);

/// A precondition of a case.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    Nothing,
    Root,
    Unprivileged,
    Cgroup,
    RootAndCgroup,
    Tool(&'static str),
}

/// One test.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    pub(crate) need: Need,
    pub(crate) run: fn(),
}

pub(crate) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn tool(name: &str) -> bool {
    let dirs = ["/usr/bin", "/bin", "/usr/sbin", "/sbin", "/usr/local/bin"];
    dirs.iter().any(|dir| PathBuf::from(dir).join(name).exists())
}

fn missing(need: Need) -> Option<String> {
    let root = (!is_root()).then(|| "needs root".to_owned());
    let cgroup = || (!has_cgroups()).then(|| "needs a writable cgroup2".to_owned());
    match need {
        Need::Nothing => None,
        Need::Root => root,
        Need::Unprivileged => is_root().then(|| "is for users other than root".to_owned()),
        Need::Cgroup => cgroup(),
        Need::RootAndCgroup => root.or_else(cgroup),
        Need::Tool(name) => (!tool(name)).then(|| format!("needs {name}")),
    }
}

/// Returns whether containers are backed by cgroups on this machine.
fn has_cgroups() -> bool {
    let output = role(&["report-cgroup"]).output().expect("this test starts itself");
    String::from_utf8_lossy(&output.stdout).contains("/flurm/")
}

/// Returns a command that runs this executable in a helper role.
pub(crate) fn role(args: &[&str]) -> Command {
    let mut command = Command::new(std::env::current_exe().expect("this test knows its own path"));
    command.arg("--role").args(args).stdin(Stdio::null());
    command
}

pub(crate) fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.first().map(String::as_str) {
        Some("--role") => {
            crate::roles::play(&args[1..]);
            return ExitCode::SUCCESS;
        }
        Some("--case") => {
            let case = crate::cases::all().into_iter().find(|case| case.name == args[1]);
            (case.expect("the harness names existing cases").run)();
            return ExitCode::SUCCESS;
        }
        _ => {}
    }
    let words: Vec<&String> = args.iter().filter(|arg| !arg.starts_with('-')).collect();
    let chosen = |case: &Case| words.is_empty() || words.iter().any(|w| case.name.contains(*w));
    let (mut passed, mut failed, mut skipped) = (0, Vec::new(), Vec::new());
    for case in crate::cases::all().into_iter().filter(chosen) {
        if let Some(reason) = missing(case.need) {
            println!("skipped {}: {reason}", case.name);
            skipped.push(case.name);
            continue;
        }
        let started = Instant::now();
        match run(&case) {
            Ok(()) => {
                println!("ok      {} ({} ms)", case.name, started.elapsed().as_millis());
                passed += 1;
            }
            Err(text) => {
                println!("FAILED  {}: {text}", case.name);
                failed.push(case.name);
            }
        }
    }
    if !skipped.is_empty() {
        println!("skipped here: {}", skipped.join(", "));
    }
    // Scripts parse this summary, so it matches libtest's.
    let word = if failed.is_empty() { "ok" } else { "FAILED" };
    println!(
        "test result: {word}. {passed} passed; {} failed; {} ignored",
        failed.len(),
        skipped.len()
    );
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(case: &Case) -> Result<(), BoxError> {
    let mut command = Command::new(std::env::current_exe().expect("this test knows its own path"));
    command.args(["--case", case.name]).stdin(Stdio::null()).process_group(0);
    let mut child = command.spawn()?;
    let started = Instant::now();
    loop {
        match child.try_wait()? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(status.to_string().into()),
            None if started.elapsed() > CASE_TIME_MAX => {
                child.kill()?;
                child.wait()?;
                return Err(format!("took longer than {CASE_TIME_MAX:?}").into());
            }
            None => std::thread::sleep(Duration::from_millis(5)),
        }
    }
}
