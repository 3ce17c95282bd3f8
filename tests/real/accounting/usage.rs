//! The resource usage that nodes report for finished steps, as sacct shows it.

use std::collections::BTreeMap;
use std::fs;

use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually};

use crate::{alice, first_text};

const MB: f64 = 1e6;
const COLUMNS: &str = "JobID,State,MaxRSS,AveRSS,MaxRSSTask,MaxRSSNode,MaxVMSize,MaxDiskRead,\
    MaxDiskWrite,TotalCPU";

/// A row of sacct, by column.
type Row = BTreeMap<&'static str, String>;

/// Returns shell code that holds `megabytes` in a variable. Its peak is up to three times that.
fn hold(megabytes: &str) -> String {
    format!("x=$(head -c {megabytes}000000 /dev/zero | tr '\\0' x)")
}

/// Waits until a step has ended and its usage is recorded.
fn step(client: &Client, job: u32, step: &str) -> Row {
    let id = format!("{job}.{step}");
    eventually(&format!("sacct shows the usage of {id}"), || {
        let options = ["-n", "-P", "--noconvert", "-j", &job.to_string(), "-o", COLUMNS];
        let shown = client.run("sacct", &options).ok();
        let row = |line: &str| COLUMNS.split(',').zip(line.split('|').map(String::from)).collect();
        let mut rows = shown.lines().map(row);
        let found = rows.find(|row: &Row| row["JobID"] == id && !row["MaxRSS"].is_empty());
        found.filter(|row| row["State"] != "RUNNING").ok_or(shown.clone())
    })
}

/// Parses a size that may have a unit.
fn bytes(row: &Row, column: &str) -> f64 {
    let text = row[column].as_str();
    let unit = ["K", "M", "G"].iter().position(|unit| text.ends_with(unit));
    let number: f64 = text.trim_end_matches(['K', 'M', 'G']).parse().expect(text);
    number * unit.map_or(1.0, |unit| f64::from(1024_u32 << (10 * unit)))
}

#[test]
fn finished_steps_report_their_usage() {
    let shape = ClusterSpec::small().accounting(Accounting::Embedded).line("PrologFlags=Contain");
    let cluster = Cluster::start(&shape);
    let client = alice(&cluster);

    // It ends long before the first regular sample.
    let body = format!("{}\nhead -c 70000000 /dev/zero > /dev/null", hold("40"));
    let short = client.sbatch(&[], &body);
    let batch = step(&client, short, "batch");
    assert_eq!(batch["State"], "COMPLETED");
    assert!((40.0 * MB..300.0 * MB).contains(&bytes(&batch, "MaxRSS")), "{batch:?}");
    for column in ["MaxDiskRead", "MaxDiskWrite"] {
        assert!((110.0 * MB..300.0 * MB).contains(&bytes(&batch, column)), "{batch:?}");
    }
    assert_ne!(batch["TotalCPU"], "00:00:00");
    assert_eq!(step(&client, short, "extern")["State"], "COMPLETED");

    // Tasks that share a node are told apart. The step lasts until task 1 has been sampled.
    let task = format!("{}; sleep 2", hold("$((SLURM_PROCID * 20 + 1))"));
    fs::write(cluster.work().join("pair.sh"), task).unwrap();
    let pair = client.sbatch(&["-N1", "-n2"], "srun --acctg-freq=task=1 sh pair.sh");
    assert_eq!(step(&client, pair, "0")["MaxRSSTask"], "1");

    // Task 1 is the larger, and both are cancelled.
    let task = format!(
        "{}\necho up > up.$SLURM_PROCID\nwhile :; do sleep 1; done",
        hold("$((SLURM_PROCID * 60 + 1))")
    );
    fs::write(cluster.work().join("task.sh"), task).unwrap();
    // The script must not end with srun, before its own SIGTERM arrives.
    let long = client.sbatch(&["-N2", "-n2", "--acctg-freq=task=1"], "srun sh task.sh; sleep 600");
    first_text(&cluster.work().join("up.0"));
    first_text(&cluster.work().join("up.1"));
    client.run("scancel", &[&long.to_string()]).ok();
    let tasks = step(&client, long, "0");
    assert_eq!((&*tasks["MaxRSSTask"], &*tasks["MaxRSSNode"]), ("1", "n2"), "{tasks:?}");
    let (most, average) = (bytes(&tasks, "MaxRSS"), bytes(&tasks, "AveRSS"));
    assert!(most >= 60.0 * MB && (0.5..0.7).contains(&(average / most)), "{tasks:?}");
    assert!(bytes(&tasks, "MaxVMSize") > 0.0, "{tasks:?}");
    let batch = step(&client, long, "batch");
    assert!(batch["State"].starts_with("CANCELLED") && bytes(&batch, "MaxRSS") > 0.0, "{batch:?}");
}
