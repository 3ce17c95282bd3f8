//! `flurm-sim fingerprint`: prints the verdict of each seed, and a hash of its decisions, stored
//! values and replies. Two builds that print the same have behaved alike.

use std::fmt::Write as _;

use super::{Args, Exit, on_fresh_thread};
use crate::run::run_with_history;

pub(super) const NAME: &str = "fingerprint";

pub(super) fn run(args: &Args) -> Result<Exit, String> {
    for (path, scenario) in args.scenarios()? {
        for nth in 0..args.seeds.unwrap_or(1) {
            let seed = args.seed(&scenario).wrapping_add(nth);
            let (outcome, history) =
                on_fresh_thread(|| run_with_history(args.engine, &scenario, seed));
            let mut text = format!("{:?}{:?}", history.evidence.fingerprint, history.effects());
            write!(text, "{:?}", history.evidence.scripts.values()).expect("a string grows");
            let hash = crate::world::trace::digest_bytes(text.as_bytes());
            let verdict = outcome.failure.map_or("passed", |failure| failure.kind());
            println!("{verdict} {hash:016x} {seed} {}", path.display());
        }
    }
    Ok(Exit::Fine)
}
