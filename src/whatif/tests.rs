//! Reading `sacct` output and SWF traces in the forms that sites have them.

use flurm_base::{Span, Time};
use flurm_model::{Limit, Memory};

use super::error::WhatifError;
use super::{Selection, Workload};

const HEAD: &str = "JobID|JobName|User|Submit|Start|End|ReqCPUS|Timelimit|ReqMem|NNodes|Comment";
const TIMES: &str = "2026-01-05T00:00:00|2026-01-05T00:01:00|2026-01-05T00:03:00";
const TRACE: &str = "; Version: 2.2\n; UnixStartTime: 1000000\n\n\
    1 10 5 120 8 100.5 2048 16 3600 -1 1 3 1 -1 1 -1 -1 -1\n\
    2 20 -1 -1 -1 -1 -1 4 60 -1 5 4 1 -1 1 -1 -1 -1\n";

/// A table of two jobs and a step. The first job has this name and comment.
fn table(name: &str, comment: &str) -> String {
    format!(
        "{HEAD}\n1|{name}|ann|{TIMES}|4|01:00:00|8G|2|{comment}\n1.batch|batch||{TIMES}|4|||1|\n\
         2|b|bob|{TIMES}|4|01:00:00|8G|2|\n"
    )
}

fn parse(bytes: &[u8]) -> Result<Workload, WhatifError> {
    super::parse(bytes, &Selection::default())
}

fn read(text: &str) -> Workload {
    parse(text.as_bytes()).unwrap()
}

fn error(text: &str) -> String {
    parse(text.as_bytes()).map_or_else(|error| error.to_string(), |it| it.unreadable.1.join("\n"))
}

#[test]
fn every_form_of_a_table_gives_the_same_jobs() {
    let plain = table("a", "");
    let utf16 = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let quoted = |line: &str| format!("\"{}\"\n", line.replace('|', "\",\""));
    let texts = [
        plain.replace('\n', "|\n"),
        plain.replace('\n', "\r\n"),
        plain.replace('\n', "\r"),
        plain.replace('|', ";"),
        plain.replace('|', "\t"),
        plain.replace('|', "^|^"),
        format!("\u{feff}$ sacct -P -o JobID,Submit\n\n{plain}\n"),
        format!("{plain}{plain}"),
        table("a|b|c", ""),
        table("a|b", "").replace('\n', "|\n"),
        table("\"a", "x|y"),
        table("a|b", "c|d"),
        table("two\nlines|", "for f in *; do\n  cat $f | wc -l\n\ndone|"),
        table("two\nlines", "and\ntwo more"),
        table("a,b", "").lines().map(quoted).collect(),
        plain.clone(),
    ];
    let latin1 =
        table("caf?", "").bytes().map(|byte| if byte == b'?' { 0xe9 } else { byte }).collect();
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16, latin1]) {
        let form = String::from_utf8_lossy(&bytes);
        let workload = parse(&bytes).unwrap_or_else(|error| panic!("{error}\n{form}"));
        let counts = (workload.jobs.len(), workload.skipped, workload.unreadable.0);
        assert_eq!((counts, workload.cpus(0), workload.cpus(1)), ((2, 0, 0), 4, 4), "{form}");
        assert!(workload.uids.keys().eq(["ann", "bob"]), "{form}");
        for job in workload.jobs {
            assert_eq!(
                (job.ran, job.started),
                (Span::secs(120), Some(job.arrived + Span::secs(60)))
            );
            assert_eq!(job.spec.time_limit, Some(Limit::Max(60)));
            assert_eq!(
                (job.spec.size.memory, job.spec.size.nodes_min),
                (Some(Memory::PerNode(4_096)), 2)
            );
        }
    }
}

#[test]
fn jobs_that_never_ran_or_still_run_are_counted_apart() {
    let (submit, later) = ("2026-01-05T00:00:00", "2026-01-15T00:00:00");
    let rows = format!(
        "{submit}|{later}|{later}|1|CANCELLED by 7|None assigned\n\
         {submit}|None|{later}|1|CANCELLED by 7|None assigned\n\
         {submit}|{submit}|Unknown|1|RUNNING|n1\n\
         {submit}|{submit}|{submit}|1|COMPLETED|n1\n"
    );
    for (columns, expected) in
        [("State|NodeList", (1, 2, 1)), ("State|Other", (1, 2, 1)), ("Other|More", (0, 3, 1))]
    {
        let workload = read(&format!("Submit|Start|End|ReqCPUS|{columns}\n{rows}"));
        assert_eq!(
            (workload.jobs.len(), workload.skipped, workload.unfinished),
            expected,
            "{columns}"
        );
    }
}

#[test]
fn raw_and_tres_columns_stand_in_for_the_usual_ones() {
    let head = "Submit|Start|End|ElapsedRaw|TimelimitRaw|ReqTRES";
    let workload = read(&format!("{head}\n{TIMES}|7|90|billing=1,cpu=6,mem=3G,node=3\n"));
    let job = &workload.jobs[0];
    assert_eq!((job.ran, job.spec.time_limit), (Span::secs(7), Some(Limit::Max(90))));
    assert_eq!((job.spec.size.cpus_min, job.spec.size.memory), (6, Some(Memory::PerNode(1_024))));
}

#[test]
fn unreadable_input_is_named_with_its_cause() {
    let plain = table("a", "");
    let cases = [
        ("JobID|Submit|Start\n".to_owned(), "line 1: the header has no column End"),
        ("Submit|Start|End\n".to_owned(), "no column ReqCPUS"),
        (format!("{HEAD}\n1.0|a|ann|{TIMES}|4|||1|"), "has no job rows"),
        (plain.replace(HEAD, ""), "omit --noheader"),
        ("JobID  Submit\n------ ------\n".to_owned(), "add -P"),
        (
            plain.replace("2026-01-05T00:01:00", "01/05/26 00:01"),
            "line 2: invalid Start \"01/05/26",
        ),
        (plain.replace("|8G|", "|8X|"), "line 2: invalid ReqMem \"8X\""),
        (plain.replace("05T00:03", "04T00:03"), "line 2: End is before Start"),
        (format!("{plain}3|c|ann|{TIMES}"), "line 5: 6 cells, but the header has 11"),
        (
            format!("JobName|User|Comment|Submit|Start|End|NCPUS\na|b|ann|c|{TIMES}|1"),
            "line 2: 8 cells, but the header has 7",
        ),
        (format!("Cluster|Submit|Start|End|NCPUS\na|{TIMES}|1\nb|{TIMES}|1"), "both a and b"),
        (format!("{TRACE}3 4\n"), "line 6: expected 18 numbers, but found 2"),
        (TRACE.replace("2048", "2G"), "line 4: expected 18 numbers, but column 7 is \"2G\""),
        (TRACE.replace("120", "1e30"), "line 4: column 4 is too large"),
    ];
    for (text, cause) in cases {
        assert!(error(&text).contains(cause), "{}", error(&text));
    }
    assert!(parse(b"\x1f\x8b\x08").err().unwrap().to_string().contains("gunzip"));
}

#[test]
fn an_unreadable_row_costs_no_other() {
    let rows =
        [format!("3|c|ann|{TIMES}"), format!("4|c|ann|{TIMES}|many|||1|"), String::from("5|c")];
    let (first, rest) =
        table("a", "").split_once("\n1.batch").map(|(a, b)| (a.to_owned(), b.to_owned())).unwrap();
    let workload = read(&format!("{first}\n{}\n1.batch{rest}", rows.join("\n")));
    let places = Vec::from_iter(workload.unreadable.1.iter().map(|it| &it[..6]));
    assert_eq!((workload.jobs.len(), places), (2, vec!["line 3", "line 4", "line 5"]));
    let workload = read(&TRACE.replace("\n1 10", "\n0 1 2 3 4 5\n1 10"));
    assert_eq!((workload.jobs.len(), workload.unreadable.0), (1, 1));
}

#[test]
fn delimiters_in_constraints_and_command_lines_have_one_reading() {
    let lines =
        ["sbatch --wrap ls | wc -l", "sbatch -C a|b job.sh", "sbatch --wrap a||b|4|1G|\nc | d"];
    for (constraints, line) in
        ["", "a|b", "[a|b|1]"].into_iter().flat_map(|it| lines.map(|line| (it, line)))
    {
        let rest = ["1|4G|cpu=2,node=1", ""];
        for (head, rest) in
            ["Constraints|NNodes|ReqMem|ReqTRES|SubmitLine", "Constraints|SubmitLine"]
                .into_iter()
                .zip(rest)
        {
            let cells = [constraints, rest, line]
                .into_iter()
                .enumerate()
                .filter(|it| it.0 == 0 || !it.1.is_empty());
            let cells = Vec::from_iter(cells.map(|it| it.1)).join("|");
            let workload =
                read(&format!("JobID|Submit|Start|End|ReqCPUS|{head}\n1|{TIMES}|2|{cells}\n"));
            assert_eq!((workload.jobs.len(), workload.unreadable.0), (1, 0), "{cells}");
            let features = workload.jobs[0].spec.features.as_deref();
            assert!(
                features == Some(constraints) || constraints.is_empty(),
                "{cells}: {features:?}"
            );
        }
    }
}

#[test]
fn options_of_the_script_are_not_the_jobs() {
    let cases = [
        ("sbatch --exclusive job.sh", true),
        ("sbatch -p main -H --time 5 --exclus job.sh", true),
        ("sbatch -J two words --exclusive job.sh", true),
        ("sbatch --wrap sleep 5 --exclusive", true),
        ("sbatch job.sh --exclusive", false),
        ("sbatch -J name job.sh --exclusive", false),
        ("sbatch --wrap srun --exclusive a.out", false),
        ("srun -l python --exclusive", false),
    ];
    for (line, expected) in cases {
        let workload = read(&format!("Submit|Start|End|ReqCPUS|SubmitLine\n{TIMES}|1|{line}\n"));
        assert_eq!(workload.jobs[0].spec.sharing.is_some(), expected, "{line}");
    }
}

#[test]
fn every_form_of_a_trace_gives_the_same_jobs() {
    let part = "1 10 5 60 8 -1 -1 16 3600 -1 2 3 1 -1 1 -1 -1 -1";
    let forms = [
        TRACE.to_owned(),
        TRACE.replace("-1\n", "-1 short 7\n"),
        format!("\u{feff}{}", TRACE.replace('\n', "\r\n  ")),
        TRACE.replace("\n2 20", &format!("\n{part}\n2 20")),
    ];
    for form in forms {
        let workload = read(&form);
        assert_eq!((workload.jobs.len(), workload.skipped, workload.cpus(0)), (1, 1, 16), "{form}");
        let job = &workload.jobs[0];
        let times = (Time::from_secs(1_000_010), Some(Time::from_secs(1_000_015)));
        assert_eq!((job.arrived, job.started), times);
        assert_eq!((job.ran, job.spec.time_limit), (Span::secs(120), Some(Limit::Max(60))));
        assert_eq!((job.spec.size.memory, job.spec.uid), (Some(Memory::PerCpu(2)), 3));
    }
}

#[test]
fn gres_licenses_and_constraints_are_read() {
    let head = "JobName|Constraints|Submit|Start|End|NNodes|ReqTRES";
    let tres = "cpu=4,gres/gpu=4,gres/gpu:a100=4,gres/gpumem=0,gres/nic=2,license/tool=3";
    let workload =
        read(&format!("{head}\na|x|y|{TIMES}|2|{tres}\nb||{TIMES}|2|cpu=4,gres/gpu=3\n"));
    let [even, odd] = [0, 1].map(|at| &workload.jobs[at].spec);
    assert_eq!(even.requests.tres_per_node.as_deref(), Some("gres/gpu:a100:2,gres/nic:1"));
    assert_eq!(
        (even.requests.licenses.as_deref(), even.features.as_deref()),
        (Some("tool:3"), Some("x|y"))
    );
    assert_eq!((odd.requests.tres_per_job.as_deref(), &odd.features), (Some("gres/gpu:3"), &None));
}

#[test]
fn dependencies_name_earlier_jobs_and_tasks() {
    let later = "2026-01-05T00:00:30|2026-01-05T00:04:00|2026-01-05T00:05:00";
    let earlier = format!("1|a|{TIMES}|1|\n2_0|b|{TIMES}|1|\n2_1|b|{TIMES}|1|\n");
    let cases: [(&str, &[usize]); 9] = [
        ("--dependency=afterok:1", &[0]),
        ("-d after:1,afterany:2_0", &[0, 1]),
        ("-dafterok:2", &[1, 2]),
        ("--depend 'aftercorr:2'", &[2]),
        ("-d singleton", &[0]),
        ("-d afterok:2_0?afterok:2_1", &[1]),
        ("-d afterok:9,afterok:77", &[]),
        ("--wrap ls -d afterok:1", &[]),
        ("-d", &[]),
    ];
    for (options, expected) in cases {
        let head = "JobID|JobName|Submit|Start|End|ReqCPUS|SubmitLine";
        let mut workload = read(&format!("{head}\n9_1|a|{later}|1|sbatch {options}\n{earlier}"));
        workload.finish(None);
        let milestones = workload.prerequisites.get(&3).into_iter().flat_map(|it| &it.milestones);
        assert_eq!(Vec::from_iter(milestones.map(|(at, _)| *at)), expected, "{options}");
        let wait = workload.jobs[3].started.unwrap().since(workload.jobs[3].arrived);
        assert_eq!(wait, Span::secs(if expected.is_empty() { 210 } else { 60 }), "{options}");
    }
}
