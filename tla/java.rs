//! How TLC is started. Most runs are short, and Java's compilers then take longer than TLC.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::checkers::{Tools, output};

/// The first compiler alone. Measured for 10,000 states: half the time.
const FIRST_COMPILER: &str = "-XX:TieredStopAtLevel=1";

/// Runs of TLC by how long they take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    /// Over before the better compiler has paid for itself.
    Short,
    /// Long enough for it.
    Long,
}

/// TLC's classes as Java wants them: it starts faster with them.
///
/// Whoever uses them must choose the compilers with which they were kept: with others TLC takes four times
/// as long.
fn classes(tools: &Tools) -> PathBuf {
    tools.jar.with_extension("short.jsa")
}

/// TLC within a time limit, ready for its own options. `work` is a folder of its own: TLC unpacks its
/// modules there, and beside another TLC once found them gone.
pub(crate) fn tlc(tools: &Tools, run: Run, limit_s: u64, work: &Path) -> Command {
    let mut command = Command::new("timeout");
    command.args(["-k", "5", &limit_s.to_string(), "java", "-XX:+UseSerialGC"]);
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

/// Keeps TLC's classes, those of a small check among the gathered ones. Without them everything works, and
/// takes longer.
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
