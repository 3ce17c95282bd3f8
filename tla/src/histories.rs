//! Trace validation: TLC must accept histories of correct simulations, and reject mutated ones and
//! those recorded with a planted bug.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use tla_eval::Value;

use crate::alter::alter;
use crate::checkers::{Tools, output};
use crate::history::{Trace, value_of};
use crate::java::{self, Run};
use crate::manifest::{Altered, Histories};
use crate::step::action_of;
use crate::text;
use crate::verdicts::tail;

/// Maximum mutants per kind of mutation.
const ALTERED_MAX: usize = 3;
/// Maximum unexpected verdicts to print.
const WRONG_SHOWN: usize = 12;
/// TLC's CPU time in seconds, by default and with `--deep`. They only guard against hangs.
const LIMIT_S: u64 = 900;
const LIMIT_DEEP_S: u64 = 1_800;

/// Expected verdict for a history.
enum Wanted<'a> {
    /// A behaviour of the specification.
    Accepted,
    /// Recorded with this scenario's bug; at least one history must violate one of these names.
    OneRefused(&'a str, &'a [String]),
    /// Mutated; must violate one of the mutation's names.
    Refused(&'a Altered),
}

/// TLC's verdict on a history.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    Accepted,
    /// The offending event's number, and the action or invariant that rejects it.
    Refused(i64, String),
}

/// Runs the simulations and TLC, and returns a summary.
///
/// # Errors
/// A verdict is unexpected, or a tool fails.
pub(crate) fn verify(tools: &Tools, wanted: &Histories, deep: bool) -> Result<String, String> {
    let sim = tools.sim.as_ref().ok_or("no simulator was given: --sim")?;
    let dir = tools.work.join("histories");
    if dir.exists() {
        std::fs::remove_dir_all(&dir).map_err(|error| error.to_string())?;
    }
    std::fs::create_dir_all(&dir).map_err(|error| error.to_string())?;
    let mut all: Vec<(Trace, Wanted<'_>)> = Vec::new();
    for (nth, sample) in wanted.sample.iter().enumerate() {
        let seeds = if deep { sample.deep_seeds } else { sample.seeds };
        let out = dir.join(format!("sample{nth}"));
        let mut command = Command::new(sim);
        command.arg("histories").args(&sample.scenarios).arg("--out").arg(&out);
        command.args(["--world", &sample.world, "--seeds", &seeds.to_string()]);
        simulated(&mut command)?;
        all.extend(read(&out)?.into_iter().map(|reported| (reported, Wanted::Accepted)));
    }
    let good = all.len();
    // Mutate short histories, which are the cheapest to check.
    let mut short: Vec<usize> = (0..good).collect();
    short.sort_by_key(|nth| all[*nth].0.told.len());
    for altered in &wanted.altered {
        let found = short.iter().filter_map(|nth| alter(&all[*nth].0, altered));
        let found: Vec<Trace> = found.take(ALTERED_MAX).collect();
        if found.is_empty() {
            return Err(format!(
                "no history has a {} that could be {}",
                altered.event, altered.how
            ));
        }
        all.extend(found.into_iter().map(|reported| (reported, Wanted::Refused(altered))));
    }
    let changed = all.len() - good;
    for (scenario, names) in &wanted.planted {
        let out = dir.join("planted");
        let mut command = Command::new(sim);
        command.arg("histories").arg(path_of(scenario)).arg("--out").arg(&out);
        let first = wanted.from_seed.get(scenario).copied().unwrap_or(0);
        command.args(["--first", &first.to_string()]);
        simulated(&mut command)?;
        let reported = read(&out)?.into_iter();
        all.extend(reported.map(|reported| (reported, Wanted::OneRefused(scenario, names))));
    }
    let limit_s = if deep { LIMIT_DEEP_S } else { LIMIT_S };
    let mut verdicts: Vec<Option<Verdict>> = all.iter().map(|_| None).collect();
    for checker in &TRACE_SPECS {
        let mine =
            all.iter().enumerate().filter(|(_, (reported, _))| reported.spec == checker.spec);
        let (numbers, reported): (Vec<usize>, Vec<&Trace>) =
            mine.map(|(nth, (reported, _))| (nth, reported)).unzip();
        let mut found = Vec::with_capacity(reported.len());
        for part in parts_of(&reported) {
            found.extend(tlc(tools, &dir.join(checker.spec), checker, part, limit_s)?);
        }
        for (nth, verdict) in numbers.into_iter().zip(found) {
            verdicts[nth] = Some(verdict);
        }
    }
    let verdicts: Option<Vec<Verdict>> = verdicts.into_iter().collect();
    compare(&all, &verdicts.ok_or("a history names an unknown specification")?)?;
    let (planted, runs) = (wanted.planted.len(), runs_of(&all[..good]));
    Ok(format!(
        "TLC accepts {good} histories of {runs} runs, refuses {changed} altered ones, \
         and one at least with each of {planted} bugs"
    ))
}

/// Maximum events per TLC run; TLC holds the whole module in memory.
const EVENTS_MAX: usize = 50_000;

/// Splits histories into batches that fit TLC's memory.
fn parts_of<'t, 'h>(reported: &'t [&'h Trace]) -> Vec<&'t [&'h Trace]> {
    let mut parts = Vec::new();
    let (mut from, mut events) = (0, 0);
    for (at, one) in reported.iter().enumerate() {
        if at > from && events + one.told.len() > EVENTS_MAX {
            parts.push(&reported[from..at]);
            (from, events) = (at, 0);
        }
        events += one.told.len();
    }
    parts.push(&reported[from..]);
    parts
}

/// A TLA+ module that validates histories.
struct TraceSpec {
    /// Name and directory of the specification.
    spec: &'static str,
    /// The module, and its configuration.
    module: &'static str,
    /// Modules it extends, other than the generated one.
    extends: &'static [&'static str],
}

const TRACE_SPECS: [TraceSpec; 3] = [
    TraceSpec { spec: "Step", module: "History", extends: &["Job/Job.tla", "Step/Step.tla"] },
    TraceSpec {
        spec: "Failover",
        module: "FailoverHistory",
        extends: &["Failover/Failover.tla", "Job/Life.tla"],
    },
    TraceSpec { spec: "Raft", module: "RaftHistory", extends: &["Raft/Raft.tla"] },
];

fn path_of(scenario: &str) -> String {
    format!("scenarios/negative/{scenario}.toml")
}

fn runs_of(reported: &[(Trace, Wanted<'_>)]) -> usize {
    let runs: std::collections::BTreeSet<&str> =
        reported.iter().map(|(reported, _)| reported.run.as_str()).collect();
    runs.len()
}

fn simulated(command: &mut Command) -> Result<(), String> {
    match output(command)? {
        (0, _) => Ok(()),
        (code, text) => Err(format!("{command:?} ended with {code}:\n{}", tail(&text))),
    }
}

fn read(path: &Path) -> Result<Vec<Trace>, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("could not read {}: {error}", path.display()))?;
    let reported: Vec<Trace> = text.lines().map(Trace::read).collect::<Result<_, _>>()?;
    if reported.is_empty() {
        Err(format!("{} holds no history", path.display()))
    } else {
        Ok(reported)
    }
}

/// Compares actual and expected verdicts.
fn compare(all: &[(Trace, Wanted<'_>)], verdicts: &[Verdict]) -> Result<(), String> {
    let mut planted: BTreeMap<&str, (&[String], Vec<&Verdict>)> = BTreeMap::new();
    let mut wrong: Vec<String> = Vec::new();
    for ((reported, wanted), verdict) in all.iter().zip(verdicts) {
        let of = format!("job {} of {}", reported.job, reported.run);
        match (wanted, verdict) {
            (Wanted::Accepted, Verdict::Accepted) => {}
            (Wanted::Accepted, Verdict::Refused(at, name)) => {
                let event = usize::try_from(*at - 1).ok().and_then(|at| reported.told.get(at));
                let event = event.map_or_else(String::new, Value::to_string);
                wrong.push(format!("{of}: {name} forbids event {at}: {event}"));
            }
            (Wanted::OneRefused(scenario, names), verdict) => {
                planted.entry(scenario).or_insert((names, Vec::new())).1.push(verdict);
            }
            (Wanted::Refused(altered), Verdict::Refused(_, name))
                if altered.refused.contains(name) => {}
            (Wanted::Refused(altered), verdict) => {
                let Altered { event, how, refused, .. } = altered;
                wrong.push(format!("{of}, with a {event} {how}: {verdict:?} for {refused:?}"));
            }
        }
    }
    for (scenario, (names, verdicts)) in planted {
        let named = |verdict: &&&Verdict| matches!(verdict, Verdict::Refused(_, name) if names.contains(name));
        if !verdicts.iter().any(|verdict| named(&verdict)) {
            let others = verdicts.iter().filter(|one| ***one != Verdict::Accepted);
            let others: Vec<_> = others.take(WRONG_SHOWN).collect();
            wrong.push(format!("{scenario}: no history is refused by {names:?}: {others:?}"));
        }
    }
    let more = wrong.len().saturating_sub(WRONG_SHOWN);
    wrong.truncate(WRONG_SHOWN);
    match (wrong.is_empty(), more) {
        (true, _) => Ok(()),
        (false, 0) => Err(wrong.join("\n    ")),
        (false, more) => Err(format!("{}\n    and {more} more", wrong.join("\n    "))),
    }
}

/// Writes the histories as a module and checks them with TLC.
fn tlc(
    tools: &Tools,
    dir: &Path,
    checker: &TraceSpec,
    reported: &[&Trace],
    limit_s: u64,
) -> Result<Vec<Verdict>, String> {
    let error_of = |error: std::io::Error| format!("{}: {error}", dir.display());
    let states = dir.join("states");
    std::fs::create_dir_all(&states).map_err(error_of)?;
    let TraceSpec { spec, module, extends } = checker;
    let own = [format!("{spec}/{module}.tla"), format!("{spec}/{module}.cfg")];
    for path in own.iter().map(String::as_str).chain(extends.iter().copied()) {
        let name = Path::new(path).file_name().unwrap_or_default();
        std::fs::copy(tools.specs.join(path), dir.join(name)).map_err(error_of)?;
    }
    std::fs::write(dir.join("Histories.tla"), module_of(reported)).map_err(error_of)?;
    let mut command = java::tlc(tools, Run::Short, limit_s, &states);
    command.args(["-config", &format!("{module}.cfg"), &format!("{module}.tla")]).current_dir(dir);
    let (code, text) = output(&mut command)?;
    let clean = text.contains("No error has been found") && text.contains("0 states left on queue");
    if code != 0 || !clean || text.contains("\nError") {
        return Err(format!("TLC of {module} ended with {code}:\n{}", tail(&text)));
    }
    verdicts_of(&text, reported.len()).map_err(|error| format!("{module}: {error}"))
}

/// Generates the module that defines `Told`, the sequence of all histories.
fn module_of(reported: &[&Trace]) -> String {
    let mut text = String::from("---- MODULE Histories ----\nEXTENDS Integers, TLC\n");
    // An operator for each: TLC reads a short one faster than a long one.
    for (nth, one) in reported.iter().enumerate() {
        let events: Vec<String> = one.told.iter().map(Value::to_string).collect();
        text.push_str(&format!("T{} == <<{}>>\n", nth + 1, events.join(",\n  ")));
    }
    let names: Vec<String> = (1..=reported.len()).map(|nth| format!("T{nth}")).collect();
    text.push_str(&format!("Told == <<{}>>\n====\n", names.join(", ")));
    text
}

/// Parses TLC's output, which must have exactly one verdict per history.
fn verdicts_of(text: &str, count: usize) -> Result<Vec<Verdict>, String> {
    let mut verdicts: BTreeMap<usize, Verdict> = BTreeMap::new();
    for line in text.lines().filter(|line| line.starts_with("<<\"")) {
        let Value::Seq(parts) = text::value(line)? else { continue };
        let (number, verdict) = match parts.as_slice() {
            [Value::Str(word), Value::Int(number)] if word == "accepted" => {
                (number, Verdict::Accepted)
            }
            [Value::Str(word), Value::Int(number), Value::Int(at), Value::Str(name)]
                if word == "refused" =>
            {
                let name = action_of(name).unwrap_or(name);
                (number, Verdict::Refused(*at, String::from(name)))
            }
            _ => continue,
        };
        let number = usize::try_from(*number).map_err(|error| error.to_string())?;
        if verdicts.insert(number, verdict.clone()).is_some_and(|other| other != verdict) {
            return Err(format!("TLC has two verdicts of history {number}"));
        }
    }
    let missing = || format!("TLC has {} verdicts of {count} histories", verdicts.len());
    let all: Option<Vec<Verdict>> = (1..=count).map(|nth| verdicts.get(&nth).cloned()).collect();
    all.filter(|all| all.len() == verdicts.len()).ok_or_else(missing)
}

/// Whether an event is of this kind.
pub(crate) fn is_of_kind(event: &Value, kind: &str) -> bool {
    let is = |value: Option<&Value>| value == Some(&Value::string(kind));
    is(value_of(event, "kind")) || is(value_of(event, "cmd").and_then(|cmd| value_of(cmd, "kind")))
}

#[cfg(test)]
mod tests {
    use super::{Verdict, verdicts_of};

    #[test]
    fn every_history_has_one_verdict() {
        let text = "Starting...\n<<\"accepted\", 2>>\n<<\"refused\", 1, 7, \"epilog\">>\n";
        let refused = Verdict::Refused(7, "EpilogDone".into());
        assert_eq!(verdicts_of(text, 2), Ok(vec![refused, Verdict::Accepted]));
        assert!(verdicts_of(text, 3).unwrap_err().contains("2 verdicts of 3"));
        assert!(verdicts_of(text, 1).is_err(), "a verdict of what was not asked");
        let both = "<<\"accepted\", 1>>\n<<\"refused\", 1, 7, \"StartsOnce\">>\n";
        assert!(verdicts_of(both, 1).is_err());
    }
}
