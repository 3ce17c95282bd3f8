//! The seed corpus: failing seeds and seeds with rare coverage. Each is saved as a scenario file
//! with an explicit plan, so it still replays after the original scenario changes.

use std::path::{Path, PathBuf};

use super::args::Args;
use super::tally::Tally;
use super::written_out;
use crate::scenario::write;

/// Failing seeds kept for each kind of failure of a scenario.
const FAILING_MAX: usize = 20;
/// Rare seeds added by one sweep of a scenario.
const RARE_MAX: usize = 8;
/// Maximum number of rare seeds per scenario in the corpus.
const RARE_KEPT_MAX: usize = 64;

fn stem(path: &Path) -> String {
    path.file_stem().map_or_else(String::new, |stem| stem.to_string_lossy().into_owned())
}

/// Counts the files in `dir` whose names start with `prefix`.
fn kept(dir: &Path, prefix: &str) -> usize {
    let Ok(entries) = std::fs::read_dir(dir) else { return 0 };
    let names = entries.filter_map(|entry| Some(entry.ok()?.file_name()));
    names.filter(|name| name.to_string_lossy().starts_with(prefix)).count()
}

struct CorpusWriter<'a> {
    dir: &'a Path,
    scenario: &'a Path,
    args: &'a Args,
}

impl CorpusWriter<'_> {
    fn keep(&self, kind: &str, seed: u64, remark: String) -> Result<PathBuf, String> {
        let dir = self.dir.join(kind);
        let wrong = |e: std::io::Error| format!("could not write to {}: {e}", dir.display());
        std::fs::create_dir_all(&dir).map_err(wrong)?;
        let path = dir.join(format!("{}-{seed}.toml", stem(self.scenario)));
        let from = format!("seed {seed} of {}", self.scenario.display());
        let text = write(&written_out(self.args, self.scenario, seed)?, &[from, remark])?;
        std::fs::write(&path, text).map_err(wrong)?;
        Ok(path)
    }
}

/// Saves a sweep's failing and rare seeds, and returns the paths written.
pub(super) fn keep(
    args: &Args,
    dir: &Path,
    scenario: &Path,
    tally: &Tally,
) -> Result<Vec<PathBuf>, String> {
    let writer = CorpusWriter { dir, scenario, args };
    let mut written = Vec::new();
    for failures in tally.failures.values() {
        for failed in failures.kept.iter().take(FAILING_MAX) {
            written.push(writer.keep("failing", failed.seed, failed.text.clone())?);
        }
    }
    let room = RARE_KEPT_MAX
        .saturating_sub(kept(&dir.join("rare"), &format!("{}-", stem(scenario))))
        .min(RARE_MAX);
    for (seed, worth) in tally.rarest(room) {
        let remark = format!("kept for its rare coverage; rarity {worth:.2}");
        written.push(writer.keep("rare", seed, remark)?);
    }
    Ok(written)
}
