//! The queries under the console and the dashboard agree with squeue and sinfo, for every caller.

use std::collections::BTreeMap;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Ran, eventually, skip};
use serde_json::Value;

use super::explain::program;
use crate::{BOB, alice, reaches};

/// A user of the console and of Slurm's clients.
struct Reader<'a>(&'a Cluster, Client);

impl Reader<'_> {
    fn run(&self, command: &str) -> Ran {
        self.1.run(&program(self.0), &["console", "--json", "-c", command])
    }

    fn ask(&self, command: &str) -> Value {
        serde_json::from_str(&self.run(command).ok()).unwrap()
    }

    /// Formats a list of a reply as sorted lines of `|`-separated fields.
    fn rows(&self, command: &str, list: &str, fields: &str) -> Vec<String> {
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let line = |row: &Value| {
            fields.split(' ').map(|field| text(&row[field])).collect::<Vec<_>>().join("|")
        };
        let mut lines: Vec<_> =
            self.ask(command)[list].as_array().unwrap().iter().map(line).collect();
        lines.sort();
        lines
    }

    fn printed(&self, program: &str, options: &str) -> Vec<String> {
        let options: Vec<&str> = options.split(' ').collect();
        let mut lines: Vec<_> =
            self.1.run(program, &options).ok().lines().map(Into::into).collect();
        lines.sort();
        lines
    }

    /// Waits for agreement, because reasons and planned nodes may change between two requests.
    #[track_caller]
    fn agrees(&self, (command, fields): (&str, &str), (program, options): (&str, &str)) {
        eventually(&format!("`{command}` agrees with {program} {options}"), || {
            let both = (self.rows(command, "rows", fields), self.printed(program, options));
            if both.0 == both.1 { Ok(()) } else { Err(both) }
        });
    }

    /// Compares the jobs with squeue's, and returns how many there are.
    #[track_caller]
    fn jobs_agree(&self) -> u64 {
        let fields = "id state reason user partition name cpus nodes priority";
        let format = "-o %i|%T|%r|%u|%P|%j|%C|%D|%Q";
        self.agrees(("jobs", fields), ("squeue", &format!("-h -t all {format}")));
        self.agrees(("jobs all state=active", fields), ("squeue", &format!("-h --all {format}")));
        self.agrees(("jobs state=R", "id nodelist"), ("squeue", "-h -t R -o %i|%N"));
        let mut states = BTreeMap::<String, u64>::new();
        for state in self.printed("squeue", "-h -t all --array -o %T") {
            *states.entry(state).or_default() += 1;
        }
        let counted: Vec<_> =
            states.iter().map(|(state, count)| format!("{state}|{count}")).collect();
        assert_eq!(self.rows("count jobs by state", "groups", "value count"), counted);
        let total = states.values().sum();
        assert_eq!(self.ask("summary")["jobs"]["count"], total);
        total
    }
}

#[test]
fn queries_agree_with_squeue_and_sinfo_under_private_data() {
    if against_slurm() {
        return skip("Slurm has no such feature");
    }
    let shape = ClusterSpec::replicated().nodes(3).line("PrivateData=jobs,nodes,partitions,usage");
    let cluster = Cluster::start(&shape.partition("PartitionName=cellar Nodes=n2 Hidden=YES"));
    let readers = [cluster.client(), alice(&cluster), cluster.client().user(BOB)];
    let [root, alice, bob] = readers.map(|client| Reader(&cluster, client));
    root.1.run("scontrol", &["update", "NodeName=n3", "State=DRAIN", "Reason=fan"]).ok();
    let failed = alice.1.sbatch(&["-J", "failed"], "exit 3");
    reaches(&alice.1, failed, "FAILED");
    let wide = alice.1.sbatch(&["-J", "wide", "-wn1", "--exclusive", "-t10"], "sleep 300");
    let array = bob.1.sbatch(&["-J", "sweep", "--array=1-16%1", "-t10"], "sleep 300");
    let planned = alice.1.sbatch(&["-J", "planned", "-N2", "--exclusive", "-t5"], "exit 0");
    alice.1.sbatch(&["-J", "hidden", "-H", "-pcellar"], "exit 0");
    alice.1.sbatch(&["-J", "absent", "-wn3"], "exit 0");
    bob.1.sbatch(&["-J", "het", "-H", "-n1", ":", "-n2"], "exit 0");
    reaches(&alice.1, wide, "RUNNING");
    eventually("the first task runs, and the job behind both is planned", || {
        let task = bob.ask(&format!("job {array}_1"))["job"]["state"].take();
        let plan = alice.ask(&format!("plan id={planned}"))["jobs"]["rows"][0]["nodelist"].take();
        if task == "RUNNING" && plan == "n[1-2]" { Ok(()) } else { Err((task, plan)) }
    });
    root.1.run("scontrol", &["update", "NodeName=n2", "State=DRAIN", "Reason=disk"]).ok();

    assert_eq!([&root, &alice, &bob].map(Reader::jobs_agree), [23, 4, 18]);
    assert_eq!(alice.ask(&format!("job {failed}"))["job"]["exit_code"], "3:0");
    assert_eq!(bob.ask("plan user!=0 name!=sweep")["jobs"]["total"], 0);
    assert_eq!(bob.ask("usage")["accounts"][0]["running_jobs"], 1);
    root.agrees(("nodes", "name state cpus memory_mb"), ("sinfo", "-h -N -p main -o %N|%T|%c|%m"));
    root.agrees(("partitions", "name state nodelist nodes"), ("sinfo", "-h --all -o %R|%a|%N|%D"));
    assert_eq!(root.ask("count nodes state=drain")["count"], 2);
    for command in ["nodes", "node n1", "count nodes", "partitions"] {
        assert!(alice.run(command).refused().contains("PrivateData"), "{command}");
    }
    assert_eq!(alice.ask("summary")["nodes"], Value::Null);

    root.1.run("scancel", &["--partition=main"]).ok();
    cluster.assert_no_panic();
}
