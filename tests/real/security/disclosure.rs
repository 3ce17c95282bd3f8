//! Ways to the data of others that Slurm leaves open.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, ClusterSpec, Release, skip};

use super::write_cost::{recorded_array, sacctmgr, site};
use crate::{BOB, alice};

#[test]
fn a_coordinator_sees_nothing_of_other_accounts() {
    if against_slurm() {
        return skip("slurmdbd shows it");
    }
    let cluster = site(
        ClusterSpec::small().accounting(Accounting::Embedded).line("PrivateData=jobs,accounts"),
    );
    let (root, alice, bob) = (cluster.client(), alice(&cluster), cluster.client().user(BOB));
    sacctmgr(&root, "add account secret").ok();
    sacctmgr(&root, &format!("add user {BOB} account=secret")).ok();
    let id = recorded_array(&bob.clone().with("SBATCH_ACCOUNT", "secret"), 3);
    sacctmgr(&bob, &format!("modify job where jobid={id} set comment=confidential")).ok();
    sacctmgr(&root, "delete account secret").ok();
    for release in [Release::V22_05, Release::V24_11] {
        sacctmgr(&alice.clone().release(release), "add account secret parent=lab").refused();
    }
    assert_eq!(alice.run("sacct", &["-anP", &format!("-j{id}")]).ok(), "");
    let shown = [&root, &alice, &bob].map(|client| {
        let log = sacctmgr(client, "show transaction").ok();
        ["lab", "secret", "confidential"].map(|word| log.contains(word))
    });
    assert_eq!(shown, [[true; 3], [true, false, false], [false, false, true]]);
}
