//! `flurm-sim merge`: combines the JSON reports of shards, or of the parts of a sweep.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::{Args as _, FromArgMatches as _};

use super::report::{self, Report, Verdict};
use super::{Exit, counts, file};

/// The subcommand's name.
pub(super) const NAME: &str = "merge";

#[derive(clap::Args)]
struct Options {
    /// Reports written by --json.
    #[arg(value_name = "REPORT", required = true)]
    reports: Vec<PathBuf>,
    /// Write a JSON report.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write a JUnit XML report.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// The subcommand. It reads no scenario, so it shares no options with the others.
pub(super) fn definition() -> clap::Command {
    Options::augment_args(clap::Command::new(NAME).bin_name("flurm-sim merge"))
        .about("Merge the JSON reports of shards, and print their counts and failures")
}

/// Runs `merge`; `arguments` begin with its name.
pub(super) fn main(arguments: &[String]) -> Result<Exit, String> {
    let matches = definition().try_get_matches_from(arguments);
    let options = match matches.and_then(|matches| Options::from_arg_matches(&matches)) {
        Ok(options) => options,
        Err(error) => {
            let _pipe_may_be_closed = error.print();
            return Ok(if error.use_stderr() { Exit::Usage } else { Exit::Fine });
        }
    };
    let reports = options.reports.iter().map(|path| parse(path, &file::read(path)?));
    let (merged, problems) = merge(reports.collect::<Result<_, String>>()?);
    print(&merged, &problems);
    merged.write(options.json.as_deref(), options.junit.as_deref())?;
    Ok(Exit::from_code(merged.exit).unwrap_or(Exit::Usage))
}

fn parse(path: &Path, text: &str) -> Result<Report, String> {
    let at = path.display();
    let foreign = |why: String| format!("{at} is not a report of `flurm-sim --json`: {why}");
    let report: Report =
        serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
            match error.is_eof() {
                true => format!("{at} is truncated; run its shard again"),
                false => foreign(error.to_string()),
            }
        })?;
    if report.format != report::FORMAT {
        return Err(foreign(format!("format {}, expected {}", report.format, report::FORMAT)));
    }
    let mut exits = report.scenarios.iter().map(|it| it.exit).chain([report.exit]);
    if let Some(exit) = exits.find(|exit| Exit::from_code(*exit).is_none()) {
        return Err(foreign(format!("unknown exit status {exit}")));
    }
    match report.scenarios.iter().find(|it| !(1..=it.shards).contains(&it.shard)) {
        Some(it) => Err(foreign(format!("invalid shard {}/{}", it.shard, it.shards))),
        None => Ok(report),
    }
}

/// Returns whether two runs of a scenario have a seed in common.
fn overlap(left: &Verdict, right: &Verdict) -> bool {
    let bounds = |it: &Verdict| {
        let (start, stride) = (u128::from(it.first) + u128::from(it.shard - 1), it.shards.into());
        (start, start + u128::from(it.seeds) * stride, stride)
    };
    let ((start, end, stride), (other, other_end, other_stride)): ((_, _, u128), _) =
        (bounds(left), bounds(right));
    let skipped = other.saturating_sub(start).div_ceil(stride);
    // The remainders repeat after `other_stride` seeds, or at once if the strides are equal.
    let period = if stride == other_stride { 1 } else { other_stride };
    (skipped..skipped + period)
        .map(|nth| start + nth * stride)
        .take_while(|seed| *seed < end.min(other_end))
        .any(|seed| (seed - other).is_multiple_of(other_stride))
}

fn name(it: &Verdict) -> String {
    format!("{} ({} world, {})", it.scenario, it.world, it.engine)
}

/// Drops the counts of runs that repeat seeds, but keeps their failures.
fn without_duplicates(all: Vec<Verdict>, problems: &mut Vec<String>) -> Vec<Verdict> {
    let mut runs: BTreeMap<String, Vec<Verdict>> = BTreeMap::new();
    for it in all {
        let earlier = runs.entry(name(&it)).or_default();
        let Some(twin) = earlier.iter().find(|other| overlap(other, &it)) else {
            earlier.push(it);
            continue;
        };
        if !it.in_every_shard {
            let (name, shard, shards, first) = (name(&it), it.shard, it.shards, it.first);
            problems.push(format!(
                "duplicate: shard {shard}/{shards} from seed {first} of {name} repeats seeds \
                 and is not counted"
            ));
        }
        if it.exit != 0 && (it.exit, &it.failures) != (twin.exit, &twin.failures) {
            earlier.push(Verdict { seeds: 0, ..it });
        }
    }
    runs.into_values().flatten().collect()
}

fn missing_shards(verdicts: &[Verdict]) -> Vec<String> {
    let mut present: BTreeMap<_, BTreeSet<u64>> = BTreeMap::new();
    for it in verdicts {
        present.entry((name(it), it.first, it.shards)).or_default().insert(it.shard);
    }
    let gaps = present.into_iter().filter_map(|((name, first, shards), present)| {
        let shard = (1..=shards).find(|shard| !present.contains(shard))?;
        let count = present.len();
        Some(format!(
            "missing: shard {shard}/{shards} from seed {first} of {name}; {count} of {shards} present"
        ))
    });
    gaps.collect()
}

/// Returns the merged report, and the missing and duplicated shards.
fn merge(reports: Vec<Report>) -> (Report, Vec<String>) {
    let unreached = Exit::Unreached as u8;
    let mut never: BTreeSet<String> =
        reports.iter().flat_map(|it| it.never_reached.clone()).collect();
    let engines: BTreeSet<&str> = reports.iter().map(|it| it.engine.as_str()).collect();
    let engines = engines.into_iter().collect::<Vec<_>>().join(", ");
    let mut all: Vec<Verdict> = reports.into_iter().flat_map(|it| it.scenarios).collect();
    let mut problems = missing_shards(&all);
    let mut reached: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for it in &all {
        reached.entry(it.scenario.clone()).or_default().extend(it.marks.keys().cloned());
    }
    never.retain(|mark| !reached.values().any(|marks| marks.contains(mark)));
    for it in &mut all {
        it.unreached.retain(|mark| !reached[&it.scenario].contains(mark));
        if it.exit == unreached && it.unreached.is_empty() {
            (it.outcome, it.exit) = ("passed".into(), Exit::Fine as u8);
        }
    }
    let verdicts = without_duplicates(all, &mut problems);
    // A failed seed outranks an unreached mark, which the failure may have caused.
    let failed = verdicts.iter().map(|it| it.exit).filter(|exit| ![0, unreached].contains(exit));
    let is_unreached = !never.is_empty() || verdicts.iter().any(|it| it.exit == unreached);
    let exit = (failed.max())
        .or((!problems.is_empty()).then_some(Exit::Usage as u8))
        .unwrap_or(if is_unreached { unreached } else { Exit::Fine as u8 });
    (Report::new(engines, "merged".into(), exit, never.into_iter().collect(), verdicts), problems)
}

fn print(merged: &Report, problems: &[String]) {
    let mut unreached = BTreeSet::new();
    for it in merged.scenarios.iter().filter(|it| it.exit != 0) {
        unreached.extend(it.unreached.iter().map(|mark| (&it.scenario, mark)));
        if it.exit != Exit::Unreached as u8 {
            println!("{}: {}", name(it), it.outcome);
        }
        for finding in &it.failures {
            println!("  seed {}: {}", finding.failed.seed, finding.failed.text);
            println!("    {}", finding.replay);
        }
    }
    for (scenario, mark) in unreached {
        println!("{scenario}: never reached: {mark}");
    }
    for mark in &merged.never_reached {
        println!("never reached by any scenario: {mark}");
    }
    for problem in problems {
        println!("{problem}");
    }
    print!("{}", counts::table(&merged.scenarios));
}

#[cfg(test)]
mod tests {
    use super::super::tally::{Failed, Failures, Tally};
    use super::*;

    fn run(first: u64, seeds: u64, shard: u64, shards: u64) -> Verdict {
        let tally = Tally { done: seeds, simulated: u128::from(u64::MAX) * 2, ..Tally::default() };
        let verdict = Verdict::new(Path::new("scenarios/micro/a.toml"), "own", first, &tally);
        Verdict { shard, shards, ..verdict }
    }

    fn report(verdict: Verdict) -> Report {
        Report::new("own".into(), "1/1".into(), verdict.exit, Vec::new(), vec![verdict])
    }

    fn merged(verdicts: Vec<Verdict>) -> (u64, u8, Vec<String>) {
        let read = |it| parse(Path::new("r"), &report::json(&report(it))).unwrap();
        let (merged, problems) = merge(verdicts.into_iter().map(read).collect());
        (merged.counts.iter().map(|row| row.seeds).sum(), merged.exit, problems)
    }

    #[test]
    fn shards_and_later_parts_add_up() {
        let runs = vec![run(0, 5, 1, 2), run(0, 5, 2, 2), run(10, 7, 1, 1)];
        let table = counts::table(&runs);
        assert!(table.contains("\nmicro ") && table.contains("1281023.9 d"), "{table}");
        assert_eq!(merged(runs), (17, 0, Vec::new()));
    }

    #[test]
    fn missing_and_duplicated_shards_are_errors() {
        let (seeds, exit, problems) = merged(vec![run(0, 5, 1, 2), run(0, 5, 1, 2)]);
        assert_eq!((seeds, exit), (5, 2));
        assert!(problems[0].starts_with("missing: shard 2/2"), "{problems:?}");
        assert!(problems[1].starts_with("duplicate: shard 1/2"), "{problems:?}");
    }

    #[test]
    fn a_seed_that_every_shard_runs_counts_once() {
        let pinned = Verdict { in_every_shard: true, ..run(9, 1, 1, 1) };
        assert_eq!(merged(vec![pinned.clone(), pinned]), (1, 0, Vec::new()));
    }

    #[test]
    fn overlap_agrees_with_enumeration() {
        let shapes = (0..5).flat_map(|first| (0..4).map(move |seeds| (first, seeds)));
        let shards = [(1, 1), (1, 2), (2, 2), (1, 3), (3, 3)];
        let runs: Vec<Verdict> = shapes
            .flat_map(|(first, seeds)| shards.map(|(i, n)| run(first, seeds, i, n)))
            .collect();
        let seeds = |it: &Verdict| -> BTreeSet<u64> {
            (0..it.seeds).map(|nth| it.first + it.shard - 1 + nth * it.shards).collect()
        };
        for left in &runs {
            for right in &runs {
                assert_eq!(overlap(left, right), !seeds(left).is_disjoint(&seeds(right)));
            }
        }
    }

    #[test]
    fn a_mark_is_unreached_only_if_no_shard_reached_it() {
        let lacking = |shard| {
            Verdict { unreached: vec!["m".into()], ..run(0, 5, shard, 2) }
                .ends("unreached", Exit::Unreached)
        };
        let reaching = Verdict { marks: [("m".into(), 1)].into(), ..run(0, 5, 2, 2) };
        assert_eq!(merged(vec![lacking(1), reaching]).1, 0);
        assert_eq!(merged(vec![lacking(1), lacking(2)]).1, 14);
    }

    #[test]
    fn a_failure_in_a_duplicate_is_kept() {
        let kept = vec![Failed { seed: 3, text: "twice".into(), exit: 10 }];
        let failures = [("no_double_launch".into(), Failures { count: 1, kept })].into();
        let tally = Tally { done: 5, failures, ..Tally::default() };
        let failed = Verdict::new(Path::new("scenarios/micro/a.toml"), "own", 0, &tally);
        let (seeds, exit, _) = merged(vec![run(0, 5, 1, 1), failed.ends("failed", Exit::Oracle)]);
        assert_eq!((seeds, exit), (5, 10));
    }

    #[test]
    fn truncated_and_foreign_files_are_refused() {
        let text = report::json(&report(run(0, 5, 1, 1)));
        let error = |text: &str| parse(Path::new("r"), text).unwrap_err();
        assert!(error(&text[..text.len() / 2]).contains("r is truncated"));
        assert!(error("").contains("r is truncated"));
        assert!(error("{\"name\": 1}").contains("r is not a report"));
        assert!(error(&text.replace("\"format\": 1", "\"format\": 2")).contains("format 2"));
        assert!(error(&text.replace("\"shards\": 1", "\"shards\": 0")).contains("invalid shard"));
    }
}
