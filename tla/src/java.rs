//! JVM options for TLC. Most runs are short, so JIT compilation would dominate them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::checkers::{Tools, limited, output};

/// Uses only the C1 compiler, which halved the time measured for 10,000 states.
const FIRST_COMPILER: &str = "-XX:TieredStopAtLevel=1";

/// Runs of TLC by how long they take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    /// Too short to benefit from the C2 compiler.
    Short,
    /// Long enough to benefit from C2.
    Long,
}

/// Path of the class data sharing archive, which speeds up JVM startup.
///
/// Use it only with the compiler options it was created with; otherwise TLC is four times slower.
fn classes(tools: &Tools) -> PathBuf {
    tools.jar.with_extension("short.jsa")
}

/// Builds a TLC command with a limit of CPU time. `work` must be private to the run: TLC unpacks its standard
/// modules there, and concurrent runs can delete each other's.
pub(crate) fn tlc(tools: &Tools, run: Run, limit_s: u64, work: &Path) -> Command {
    let mut command = limited(limit_s);
    command.args(["java", "-XX:+UseSerialGC"]);
    if run == Run::Short {
        command.arg(FIRST_COMPILER);
        command.arg(format!("-XX:SharedArchiveFile={}", classes(tools).display()));
    }
    command.args(["-Xss64m", "-Xmx2g", "-Xmn400m"]);
    command.arg(format!("-Djava.io.tmpdir={}", work.display())).arg("-cp").arg(&tools.jar);
    // A fixed fingerprint polynomial makes runs reproducible; by default TLC picks one at random.
    command.args(["tlc2.TLC", "-fp", "0", "-workers", "1", "-deadlock", "-metadir"]).arg(work);
    command
}

/// Creates the class archive by running a small check. The archive is only an optimization.
pub(crate) fn share_classes(tools: &Tools) -> Result<(), String> {
    if classes(tools).exists() {
        return Ok(());
    }
    let kept = format!("-XX:ArchiveClassesAtExit={}", classes(tools).display());
    let mut command = Command::new("java");
    command.args(["-XX:+UseSerialGC", FIRST_COMPILER, "-Xss64m", &kept, "-cp"]).arg(&tools.jar);
    command.args(["tlc2.TLC", "-workers", "1", "-deadlock", "-coverage", "1", "-metadir"]);
    command.arg(tools.work.join("tlc-classes"));
    command.args(["-dump", "dot,actionlabels"]).arg(tools.work.join("classes"));
    command.args(["-config", "JobLife.live.cfg", "JobLife.tla"]);
    output(command.current_dir(tools.work.join("flat"))).map(drop)
}
