//! Parses the output of `sacct -P` from any cluster.
//!
//! Columns are identified by the header. Required: `Submit`, `Start`, `End` and `ReqCPUS` (or
//! `AllocCPUS`, `NCPUS`). Optional: `Eligible`, `Timelimit`, `NNodes`, `ReqMem`, `Partition`,
//! `User`, `UID`, `Account`, `QOS`. Step rows are skipped.

use std::collections::BTreeMap;

use flurm_base::{Span, Time, calendar};
use flurm_model::{JobSpec, Limit, Memory, PartitionName, Size};
use flurm_sched::RecordedJob;

use super::Workload;

/// First synthetic UID for users without a `UID` value.
const UID_FIRST: u32 = 100_000;

/// Reads every job that ran and ended.
pub(super) fn parse(text: &str) -> Result<Workload, String> {
    let mut lines = text.lines().enumerate();
    let (_, head) = lines.next().ok_or("the table is empty")?;
    let names: Vec<String> = head.split('|').map(str::to_lowercase).collect();
    let column = |name: &str| names.iter().position(|known| known == name);
    for needed in ["submit", "start", "end"] {
        column(needed).ok_or_else(|| format!("the header has no column {needed}"))?;
    }
    let mut workload = Workload { jobs: vec![], cpus: vec![], uids: BTreeMap::new(), skipped: 0 };
    for (at, line) in lines.filter(|(_, line)| !line.trim().is_empty()) {
        let cells: Vec<&str> = line.split('|').collect();
        let cell = |name: &str| {
            let text = column(name).and_then(|at| cells.get(at)).copied().unwrap_or_default();
            if matches!(text, "Unknown" | "None" | "N/A") { "" } else { text.trim() }
        };
        let is_step = ["jobid", "jobidraw"].iter().any(|name| cell(name).contains('.'));
        if is_step {
            continue;
        }
        let times = (time(cell("start")), time(cell("end")));
        let (Some(started), Some(end)) = times else {
            workload.skipped += 1;
            continue;
        };
        let wrong = |text: &str| format!("line {}: {text}", at + 1);
        let submit = time(cell("submit")).ok_or_else(|| wrong("invalid Submit time"))?;
        let cpus =
            ["reqcpus", "alloccpus", "ncpus"].into_iter().find_map(|name| number(cell(name)));
        let cpus = cpus.ok_or_else(|| wrong("missing or invalid ReqCPUS"))?.max(1);
        let arrived = time(cell("eligible")).unwrap_or(submit).max(submit).min(started);
        let ran = if end > started { end.since(started) } else { Span(0) };
        let spec = spec(&cell, cpus, &mut workload.uids);
        workload.jobs.push(RecordedJob { arrived, started: Some(started), ran, spec });
        workload.cpus.push(cpus);
    }
    Ok(workload)
}

fn spec<'c>(
    cell: &impl Fn(&str) -> &'c str,
    cpus: u32,
    uids: &mut BTreeMap<String, u32>,
) -> JobSpec {
    let some = |name: &str| Some(cell(name)).filter(|text| !text.is_empty()).map(str::to_owned);
    let user = some("user").unwrap_or_default();
    let next = UID_FIRST + u32::try_from(uids.len()).unwrap_or(0);
    let uid = *uids.entry(user.clone()).or_insert_with(|| number(cell("uid")).unwrap_or(next));
    let nodes = number(cell("nnodes")).unwrap_or(1).max(1);
    let size = Size {
        tasks: Some(cpus),
        cpus_min: cpus,
        nodes_min: nodes,
        memory: memory(cell("reqmem"), nodes),
        ..Size::default()
    };
    let names = cell("partition").split(',').filter(|name| !name.is_empty());
    JobSpec {
        name: some("jobname").unwrap_or_default(),
        uid,
        gid: uid,
        user_name: Some(user),
        account: some("account"),
        qos: some("qos"),
        partitions: names.map(PartitionName::from).collect(),
        time_limit: limit(cell("timelimit")),
        size,
        ..JobSpec::default()
    }
}

fn time(text: &str) -> Option<Time> {
    calendar::parse(text).filter(|_| !text.is_empty())
}

fn number(text: &str) -> Option<u32> {
    text.parse().ok()
}

/// Parses `[D-]HH:MM:SS` into minutes, rounding up; `None` for anything else, such as `UNLIMITED`.
fn limit(text: &str) -> Option<Limit> {
    let (days, rest) = text.split_once('-').unwrap_or(("0", text));
    let parts: Vec<u32> = rest.split(':').map(str::parse).collect::<Result<_, _>>().ok()?;
    let [hours, minutes, seconds] = parts.try_into().ok()?;
    let days: u32 = days.parse().ok()?;
    let minutes =
        days.checked_mul(1_440)?.checked_add(hours.checked_mul(60)?)?.checked_add(minutes)?;
    Some(Limit::Max(minutes + seconds.div_ceil(60)))
}

/// Parses `ReqMem`: per job (`4G`), or in older releases per node (`4000Mn`) or CPU (`1Gc`).
fn memory(text: &str, nodes: u32) -> Option<Memory> {
    let (text, each) = match text.strip_suffix(['c', 'n']) {
        Some(rest) => (rest, text.chars().last()),
        None => (text, None),
    };
    let unit = text.chars().last()?;
    let digits = text.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let amount: f64 = digits.parse().ok().filter(|amount| *amount > 0.0)?;
    let megabytes = match unit {
        'K' => amount / 1_024.0,
        'G' => amount * 1_024.0,
        'T' => amount * 1_048_576.0,
        _ => amount,
    };
    let megabytes = megabytes.ceil().max(1.0) as u64;
    Some(match each {
        Some('c') => Memory::PerCpu(megabytes),
        Some(_) => Memory::PerNode(megabytes),
        None => Memory::PerNode(megabytes.div_ceil(u64::from(nodes))),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_found_by_name_and_steps_are_skipped() {
        let table = "JobID|User|Submit|Start|End|ReqCPUS|Timelimit|ReqMem|NNodes|Partition\n\
            1|ann|2026-01-05T00:00:00|2026-01-05T00:01:00|2026-01-05T00:02:00|4|01:00:00|8G|2|long\n\
            1.batch||2026-01-05T00:01:00|2026-01-05T00:01:00|2026-01-05T00:02:00|4||||\n\
            2|bob|2026-01-05T00:00:00|Unknown|2026-01-05T00:02:00|4|UNLIMITED||1|long\n";
        let workload = parse(table).unwrap();
        assert_eq!((workload.jobs.len(), workload.skipped), (1, 1));
        let job = &workload.jobs[0];
        assert_eq!(job.ran, Span::secs(60));
        assert_eq!(job.spec.time_limit, Some(Limit::Max(60)));
        assert_eq!(job.spec.size.memory, Some(Memory::PerNode(4_096)));
        assert_eq!((job.spec.size.nodes_min, job.spec.uid), (2, UID_FIRST));
    }

    #[test]
    fn missing_columns_are_reported() {
        let wrong = |text| parse(text).err().unwrap();
        assert!(wrong("JobID|Submit|Start\n").contains("no column end"));
        let line = "Submit|Start|End\n2026-01-05|2026-01-05|2026-01-05\n";
        assert_eq!(wrong(line), "line 2: missing or invalid ReqCPUS");
    }

    #[test]
    fn limits_and_memory_are_read_as_sacct_writes_them() {
        assert_eq!(limit("1-02:30:30"), Some(Limit::Max(1_591)));
        assert_eq!((limit("UNLIMITED"), limit("")), (None, None));
        assert_eq!(memory("4000Mn", 2), Some(Memory::PerNode(4_000)));
        assert_eq!(memory("1.50Gc", 2), Some(Memory::PerCpu(1_536)));
        assert_eq!(memory("0", 1), None);
    }
}
