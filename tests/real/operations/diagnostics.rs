//! Controller statistics (sdiag).

use flurm_tests::{Client, ClusterSpec, eventually};

use crate::{each_release, ended};

/// The value of the first sdiag line with this label.
fn counted(client: &Client, label: &str) -> Result<u64, String> {
    let text = client.run("sdiag", &[]).ok();
    let line = text.lines().find(|line| line.trim_start().starts_with(label));
    let number = line.and_then(|line| line.rsplit(':').next()).map(str::trim);
    number.and_then(|number| number.parse().ok()).ok_or(text)
}

#[test]
fn sdiag_counts_jobs_and_requests() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = cluster.client().release(client.of_release());
        flurm_tests::wait::avoid_midnight();
        root.run("sdiag", &["--reset"]).ok();
        for label in ["Jobs submitted", "Jobs started", "Jobs completed", "Jobs failed"] {
            assert_eq!(counted(client, label), Ok(0), "{label}");
        }
        let (good, bad) = (client.sbatch(&[], "true"), client.sbatch(&[], "exit 3"));
        let late = client.sbatch(&["--begin=now+1hour"], "true");
        assert_eq!(ended(client, good).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, bad).get("JobState"), "FAILED");
        client.run("scancel", &[&late.to_string()]).ok();
        ended(client, late);
        let wanted = [
            ("Jobs submitted", 3),
            ("Jobs started", 2),
            // A non-zero exit status also counts as completed; "failed" means a cluster failure.
            ("Jobs completed", 2),
            ("Jobs failed", 0),
            ("Jobs canceled", 1),
        ];
        eventually("every job is counted", || {
            let all: Vec<_> = wanted.iter().map(|(label, _)| counted(client, label)).collect();
            let as_wanted = wanted.iter().zip(&all).all(|((_, count), seen)| *seen == Ok(*count));
            if as_wanted { Ok(()) } else { Err(all) }
        });
        let text = client.run("sdiag", &[]).ok();
        let requests = text.lines().find(|line| line.contains("REQUEST_SUBMIT_BATCH_JOB"));
        assert!(requests.is_some_and(|line| line.contains("count:3")), "{text}");
        assert!(counted(client, "Total cycles").is_ok_and(|cycles| cycles > 0), "{text}");
        let refused = client.run("sdiag", &["--reset"]).refused();
        assert!(refused.contains("Access/permission denied"), "{refused}");
    });
}
