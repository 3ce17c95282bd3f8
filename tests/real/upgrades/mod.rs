//! Upgrades, handovers, backups and recovery. The commands come from the operations guide.

mod apply_panics;
mod archives;
mod frozen;
mod handover;
mod policy;
mod previous;
mod recovery;
mod released;
mod retries;
pub(crate) mod rolling;
mod shaped_jobs;

use std::sync::atomic::{AtomicBool, Ordering};

use flurm_tests::client::{Ran, repository};
use flurm_tests::cluster::binary;
use flurm_tests::{Client, Cluster, Release, eventually};

/// Runs `flurm`.
pub(crate) fn flurm(client: &Client, arguments: &[&str]) -> Ran {
    on_host(client).run(binary("flurm").to_str().unwrap(), arguments)
}

/// The client outside any side root, where the built programs may not be visible.
fn on_host(client: &Client) -> Client {
    client.clone().release(Release::V22_05)
}

/// The `sh` blocks of the operations guide, with the heading of each.
fn blocks() -> Vec<(String, String)> {
    let guide = std::fs::read_to_string(repository().join("docs/guide/operations.md")).unwrap();
    let of_section = |section: &str| {
        let (heading, text) = section.split_once('\n').unwrap();
        let blocks = text.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
        blocks.map(|block| (heading.to_owned(), block.to_owned())).collect::<Vec<_>>()
    };
    guide.split("\n## ").skip(1).flat_map(of_section).collect()
}

/// Runs block `number` of a section of the guide as root.
fn runbook(cluster: &Cluster, heading: &str, number: usize) -> Ran {
    let (_, block) = blocks().into_iter().filter(|(own, _)| own == heading).nth(number).unwrap();
    let path = format!("{}:/usr/bin", binary("flurm").parent().unwrap().display());
    let client = cluster.client().with("PATH", &path);
    on_host(&client).run("bash", &["-ec", &block])
}

/// Waits until `flurm status` finds no problem, and returns its output.
#[track_caller]
pub(crate) fn healthy(cluster: &Cluster) -> String {
    eventually("the cluster is healthy", || {
        let ran = runbook(cluster, "Check the cluster", 0);
        if ran.status == 0 { Ok(ran.out) } else { Err(ran.out + &ran.err) }
    })
}

/// Runs `work` beside a stream of `sbatch` and `srun`. Checks that no client saw an error, and that
/// each job ran exactly once.
fn under_load(cluster: &Cluster, work: impl FnOnce()) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Release);
        }
    }
    let (client, is_done) = (crate::alice(cluster), AtomicBool::new(false));
    let stream = |program: &str, options: &[&str]| {
        let mut names = Vec::new();
        while !is_done.load(Ordering::Acquire) || names.is_empty() {
            let name = format!("{program}-{}", names.len());
            let line = format!("echo {name} >> ran");
            let ran = client.run(program, &[options, &[line.as_str()]].concat());
            assert!(ran.status == 0 && !ran.err.contains("error"), "{name}: {}", ran.err);
            names.push(name);
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        names
    };
    let mut expected = std::thread::scope(|scope| {
        let batch = scope.spawn(|| stream("sbatch", &["-o", "/dev/null", "--wrap"]));
        let steps = scope.spawn(|| stream("srun", &["sh", "-c"]));
        let stop = Stop(&is_done);
        work();
        drop(stop);
        [batch.join().unwrap(), steps.join().unwrap()].concat()
    });
    eventually("the stream's jobs have ended", || {
        let left = client.run("squeue", &["-h", "-n", "wrap,sh"]).ok();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    let ran = std::fs::read_to_string(cluster.work().join("ran")).unwrap();
    let mut ran: Vec<&str> = ran.lines().collect();
    ran.sort_unstable();
    expected.sort_unstable();
    assert_eq!(ran, expected);
}

#[test]
fn every_block_of_the_guide_is_run_by_a_test() {
    let tests = [include_str!("mod.rs"), include_str!("handover.rs"), include_str!("recovery.rs")];
    let (tests, blocks) = (tests.concat() + include_str!("rolling.rs"), blocks());
    for (at, (heading, _)) in blocks.iter().enumerate() {
        let number = blocks[..at].iter().filter(|(other, _)| other == heading).count();
        assert!(tests.contains(&format!(", {heading:?}, {number})")), "{heading} {number}");
    }
    assert!(blocks.len() >= 10);
}
