//! `flurm-sim catch`: plants each known bug in turn, and searches passing scenarios for a seed that
//! catches it. This measures the power of a tier.

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use flurm_base::planted;

use super::{Args, Exit, run_fresh};
use crate::run::Keep;
use crate::scenario::{ConsensusMode, Scenario};

/// Name of the subcommand.
pub(super) const NAME: &str = "catch";
/// Default number of seeds per scenario and bug.
const SEEDS_DEFAULT: u64 = 500;
/// Without `--world`, one seed in this many runs in a full world.
const FULL_EVERY: u64 = 5;

/// Describes the first seed that fails with `bug` and passes without it.
fn search(args: &Args, scenarios: &[(PathBuf, Scenario)], bug: &str) -> Option<String> {
    let first = args.first.unwrap_or(0);
    (0..args.seeds.unwrap_or(SEEDS_DEFAULT)).find_map(|nth| {
        let seed = first.wrapping_add(nth);
        scenarios.iter().find_map(|(path, sound)| {
            let mut sound = sound.clone();
            if args.world.is_none() && !nth.is_multiple_of(FULL_EVERY) {
                (!sound.needs_full_world()).then_some(())?;
                sound.cluster.consensus = ConsensusMode::Light;
            }
            let run = |scenario| run_fresh(args.engine, scenario, seed, Keep::default()).failure;
            let mut broken = sound.clone();
            broken.expect.planted = Some(bug.to_owned());
            let failure = run(&broken).filter(|_| run(&sound).is_none())?;
            let (kind, world) = (failure.kind(), sound.cluster.consensus.name());
            Some(format!("caught by {kind} in {world} seed {seed} of {}", path.display()))
        })
    })
}

/// Runs `catch`. It succeeds if at least three quarters of the selected bugs are caught.
pub(super) fn run(args: &Args) -> Result<Exit, String> {
    if !planted::possible() {
        return Err("this build cannot plant bugs; run ci/special".into());
    }
    let scenarios = args.scenarios()?;
    let only = &args.choice.only;
    let is_selected = |bug: &&str| only.is_empty() || only.iter().any(|text| bug.contains(text));
    let bugs: Vec<&str> = planted::KNOWN.iter().map(|(bug, _)| *bug).filter(is_selected).collect();
    if bugs.is_empty() {
        return Err("--only matches no planted bug".into());
    }
    let (next, caught) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let work = || {
        while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let found = search(args, &scenarios, bug);
            caught.fetch_add(usize::from(found.is_some()), Ordering::Relaxed);
            println!("{bug}: {}", found.as_deref().unwrap_or("not caught"));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..args.jobs {
            scope.spawn(work);
        }
    });
    let caught = caught.into_inner();
    println!("{caught} of {} planted bugs caught", bugs.len());
    Ok(if caught * 4 >= bugs.len() * 3 { Exit::Fine } else { Exit::Missed })
}
