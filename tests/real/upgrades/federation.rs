//! The upgrade to the cluster version that federations need.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, Site, eventually, skip};

use super::rolling::{install, own_version};
use super::{flurm, healthy};
use crate::federation::{origin, shape};
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// The last cluster version without federations.
const BEFORE_FEDERATION: u8 = 18;

fn shown(cluster: &Cluster) -> String {
    alice(cluster).run("scontrol", &["show", "federation"]).ok()
}

#[test]
fn a_federation_takes_effect_after_finalize() {
    if against_slurm() {
        return skip("needs hot reloads");
    }
    let site = Site::prepared(&[shape(), shape()], |dir| install(dir, BEFORE_FEDERATION));
    let (alpha, beta) = (site.cluster("alpha"), site.cluster("beta"));
    let client = alice(alpha);
    let long = client.sbatch(&["--exclusive", "--no-requeue"], UNTIL_FINISHED);
    reaches(&client, long, "RUNNING");
    for cluster in &site.clusters {
        healthy(cluster);
        install(&cluster.folder, own_version());
        flurm(&cluster.client(), &["upgrade", "apply"]).ok();
    }

    site.add_federation();
    flurm(&beta.client(), &["upgrade", "finalize"]).ok();
    eventually("beta has joined", || shown(beta).contains("Self:").then_some(()).ok_or("no"));
    assert_eq!(shown(alpha), "");
    let local = client.sbatch(&["-o", "local"], "echo $SLURM_CLUSTER_NAME");
    assert_eq!(origin(local), 0);

    flurm(&alpha.client(), &["upgrade", "finalize"]).ok();
    site.wait_synced();
    let federated = client.sbatch(&["-o", "federated"], "echo $SLURM_CLUSTER_NAME");
    assert_eq!(origin(federated), 1);
    assert_eq!(first_text(&alpha.work().join("federated")), "beta\n");
    finish(alpha, long);
    assert_eq!(ended(&client, long).get("JobState"), "COMPLETED");
    assert_eq!(first_text(&alpha.work().join("local")), "alpha\n");
    site.assert_healthy();
}
