//! File name patterns, compared with a table that Slurm 26.05 produced.
//!
//! With `FLURM_AGAINST=slurm-26.05` and `FLURM_RECORD=1` the test writes the table.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use flurm_tests::client::repository;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release};

use crate::{alice, ended};

const TABLE: &str = "tests/real/jobs/file_patterns.txt";
/// srun opens a file itself unless its name has one of the last four symbols.
const SYMBOLS: &str = "AabJjrSsxNntu";
const WIDTHS: [&str; 4] = ["", "0", "03", "11"];
const ESCAPES: [&str; 3] = ["%%j_%%%j_%%%%t_%q_%4q_%2%j_%-2j_%é_%t_%", r"\%j_%t_\\%j", "%x/%t/%j"];

fn patterns() -> impl Iterator<Item = String> {
    let all =
        |width| SYMBOLS.chars().map(|it| format!("%{width}{it}")).collect::<Vec<_>>().join("_");
    WIDTHS.map(all).into_iter().chain(ESCAPES.map(str::to_owned))
}

fn files(dir: &Path) -> Vec<String> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(
            |path| if path.is_dir() { files(&path) } else { vec![path.display().to_string()] },
        )
        .collect()
}

/// Submits a held job that uses `pattern` for all streams, and creates the input file that is shown.
fn submit(client: &Client, dir: &Path, pattern: &str, kind: &str) -> (u32, String) {
    // A pending job has no node yet.
    let files = [
        format!("-i../in{kind}/{}", pattern.replace('N', "n")),
        format!("-oo.{pattern}"),
        format!("-ee.{pattern}"),
    ];
    let options = ["-H", "-Jfit", "-N2", "-n3", kind, &files[0], &files[1], &files[2]];
    let script = format!("read line && srun -o 's.{pattern}' true");
    client.run("mkdir", &[&dir.display().to_string()]).ok();
    let id = client.clone().within(dir).sbatch(&options, &script);
    let name = if kind == "-a13" { format!("{id}_13") } else { id.to_string() };
    let shown = client.run("scontrol", &["show", "job", &name]).ok();
    let field = |key| shown.lines().find_map(|line| line.trim().strip_prefix(key)).unwrap();
    let input = Path::new(field("StdIn="));
    fs::create_dir_all(input.parent().unwrap()).unwrap();
    fs::write(input, "line\n").unwrap();
    client.run("scontrol", &["release", &id.to_string()]).ok();
    (id, format!("{pattern} {kind}\n  pending {}\n", field("StdOut=")))
}

#[test]
fn files_are_named_and_shown_as_by_slurm() {
    let cluster = Cluster::start(&ClusterSpec::small().cpus(32));
    let client = alice(&cluster).release(Release::V26_05);
    let cases = patterns().flat_map(|pattern| ["-t5", "-a13"].map(|kind| (pattern.clone(), kind)));
    let jobs = cases.enumerate().map(|(number, (pattern, kind))| {
        let dir = cluster.work().join(number.to_string());
        (submit(&client, &dir, &pattern, kind), dir)
    });
    let mut table = String::new();
    for ((id, mut text), dir) in jobs.collect::<Vec<_>>() {
        let job = ended(&client, id);
        assert_eq!(job.get("JobState"), "COMPLETED", "{job:?}");
        let listed =
            client.run("squeue", &["-h", "-tall", &format!("-j{id}"), "-OSluid,StdOut:200"]).ok();
        let (sluid, listed) = listed.split_once(' ').unwrap();
        writeln!(text, "  squeue {}\n  ended {}", listed.trim(), job.get("StdErr")).unwrap();
        let mut written = files(&dir);
        written.sort();
        writeln!(text, "  file {}", written.join("\n  file ")).unwrap();
        table += &text.replace(&dir.display().to_string(), "DIR").replace(sluid, "SLUID");
    }
    if against_slurm() && std::env::var_os("FLURM_RECORD").is_some() {
        fs::write(repository().join(TABLE), &table).unwrap();
    }
    let recorded = fs::read_to_string(repository().join(TABLE)).unwrap();
    table.lines().zip(recorded.lines()).for_each(|(found, expected)| assert_eq!(found, expected));
    assert_eq!(table, recorded);

    // Slurm 26.05 can hang on an input file for each task.
    if !against_slurm() {
        fs::write(cluster.work().join("in.0.00"), "line\n").unwrap();
        assert_eq!(client.run("srun", &["-iin.%n.%2t", "cat"]).ok(), "line\n");
    }
    let array = client.sbatch(&["-H", "-a1-3"], "true");
    let task = client.run("scontrol", &["show", "job", &format!("{array}_2")]).ok();
    assert!(task.contains(&format!("/slurm-{array}_2.out\n")), "{task}");
}
