//! sreport agrees with sacct.

use std::time::Duration;

use flurm_tests::conf::against_slurm;
use flurm_tests::wait::avoid_turn_of;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Release, releases};

use super::external::{prints, run};
use crate::{ALICE, alice};

#[test]
fn reports_sum_the_jobs_by_account_user_wckey_and_qos() {
    let shape = ClusterSpec::small().accounting(Accounting::Embedded).line("TrackWCKey=yes");
    let cluster = Cluster::start(&shape.line("AccountingStorageEnforce=associations"));
    let (root, client) = (cluster.client(), alice(&cluster));
    run(&root, "sacctmgr -i add account science");
    run(&root, "sacctmgr -i add account physics parent=science");
    run(&root, &format!("sacctmgr -i add user {ALICE} account=physics wckey=red"));
    // The job must lie within one local hour.
    avoid_turn_of(Duration::from_mins(30), Duration::from_mins(1));
    flurm_tests::eventually("the controller knows the user", || {
        let ran = client.try_sbatch(&["-N2", "--wckey=red"], "sleep 1");
        if ran.status == 0 { Ok(()) } else { Err(ran) }
    });
    prints(&client, "sacct -nPX -S now-1hour -o State,WCKey", "COMPLETED|red");
    let used = run(&client, "sacct -nPX -S now-1hour -o CPUTimeRAW").trim().to_owned();
    assert_ne!(used, "0");
    run(&root, "sacctmgr -i roll now-2hours now+2hours");
    // sreport ends no later than now, and 22.05 rounds that to the nearest hour. It covers the
    // current hour at any minute only if it starts there, because a report lasts at least an hour.
    let hour = run(
        &client.clone().with("SLURM_TIME_FORMAT", "%FT%H:00:00"),
        "sacct -nPX -S now-1hour -o Start",
    );
    let report = |client: &Client, words: &str| {
        run(client, &format!("sreport -nP -t seconds {words} start={} end=now", hour.trim()))
    };

    for release in releases(&Release::ALL) {
        let client = client.clone().release(release);
        assert_eq!(
            report(&client, "cluster AccountUtilizationByUser format=account,login,used"),
            format!("root||{used}\nscience||{used}\nphysics||{used}\nphysics|{ALICE}|{used}\n")
        );
        assert_eq!(report(&client, "user top format=login,used"), format!("{ALICE}|{used}\n"));
        assert_eq!(
            report(
                &root.clone().release(release),
                "cluster UserUtilizationByWCKey format=login,wckey,used"
            ),
            format!("{ALICE}|red|{used}\n")
        );
        assert_eq!(report(&client, "cluster Utilization format=allocated"), format!("{used}\n"));
        if release != Release::V22_05 {
            let by_qos = report(&client, "cluster AccountUtilizationByQOS format=account,qos,used");
            assert!(by_qos.contains(&format!("physics|normal|{used}\n")), "{by_qos}");
        }
    }

    if !against_slurm() {
        let file = cluster.work().join("old.sql");
        std::fs::write(&file, "insert into job_table values (1);").unwrap();
        let ran = root.run("sacctmgr", &["-i", "archive", "load", file.to_str().unwrap()]);
        assert!(ran.status != 0 && ran.err.contains("FLURM did not write it"), "{ran:?}");
    }
    cluster.assert_healthy();
}
