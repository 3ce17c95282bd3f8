//! `--clusters` without a federation.

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Release, Site};

use super::{Session, origin, prints, sh, shape};
use crate::BOB;

#[test]
fn clients_reach_other_clusters() {
    // The job IDs differ, so that a request to the wrong cluster fails.
    let site = Site::start(&[shape(), shape().controllers(3).line("FirstJobId=1000")]);
    let releases = if against_slurm() { vec![slurm_release()] } else { Release::ALL.to_vec() };
    for release in releases {
        println!("clients of {}", release.number());
        commands_reach(Session { site: &site, release }, "alpha", "beta");
    }
    let session = Session::of(&site);
    the_earliest_start_wins(session);
    if !against_slurm() {
        the_registered_controller_dies(session);
    }
    site.assert_healthy();
}

/// Runs each client on `local` against `remote`, in a site of these two clusters.
pub(super) fn commands_reach(session: Session, local: &str, remote: &str) {
    let client = session.on(local);
    let id = session.submit(local, &format!("-M {remote} -t 30"));
    assert_eq!(origin(id), 0);
    session.wait_starts(id, &[remote]);
    prints(&client, "squeue -h", "");
    prints(&client, &format!("squeue -M {remote} -h -o %i | grep -v ^CLUSTER"), &id.to_string());
    for list in ["all", "beta,alpha"] {
        prints(&client, &format!("squeue -M {list} -h -O cluster | grep -v ^CLUSTER"), remote);
        prints(
            &client,
            &format!("sinfo -M {list} -o %D"),
            "CLUSTER: alpha NODES 1 CLUSTER: beta NODES 1",
        );
    }
    sh(&client, &format!("scontrol -M {remote} update JobId={id} TimeLimit=10")).ok();
    session.shows(remote, id, "timelimit", "10:00");
    for command in ["srun -M REMOTE", "salloc -M REMOTE srun"] {
        let command = command.replace("REMOTE", remote) + " printenv SLURM_CLUSTER_NAME";
        assert_eq!(sh(&client, &command).ok().trim(), remote);
    }
    sh(&client.clone().user(BOB), &format!("scontrol -M {remote} requeue {id}")).refused();
    sh(&client, &format!("scancel -M {remote} {id}")).ok();
    for list in [remote, "all"] {
        let command = format!("sacct -M {list} -nPX -j {id} -o Cluster,State | cut -d ' ' -f 1");
        prints(&client, &command, &format!("{remote}|CANCELLED"));
    }
    let refusal = client.try_sbatch(&["-M", "nowhere"], "true").refused();
    assert!(refusal.contains("No cluster 'nowhere' known by database"), "{refusal}");
    session.clear();
}

/// The cluster that sbatch chooses out of `list`.
fn chosen(client: &Client, list: &str) -> String {
    let printed = client.try_sbatch(&["-M", list, "--parsable", "-t1", "-o", "/dev/null"], "true");
    printed.ok().trim().split_once(';').unwrap().1.to_owned()
}

pub(super) fn the_earliest_start_wins(session: Session) {
    let alpha = session.on("alpha");
    let on_alpha = session.submit("alpha", "--exclusive -t 60");
    session.wait_starts(on_alpha, &["alpha"]);
    assert_eq!(chosen(&alpha, "all"), "beta");
    for command in ["srun -M all", "salloc -M alpha,beta srun"] {
        assert_eq!(sh(&alpha, &format!("{command} printenv SLURM_CLUSTER_NAME")).ok(), "beta\n");
    }
    let on_beta = session.submit("beta", "--exclusive -t 120");
    session.wait_starts(on_beta, &["beta"]);
    assert_eq!(chosen(&session.on("beta"), "alpha,beta"), "alpha");
    sh(&alpha, &format!("scontrol -M beta update JobId={on_beta} TimeLimit=30")).ok();
    assert_eq!(chosen(&alpha, "alpha,beta"), "beta");
    session.clear();
}

fn the_registered_controller_dies(session: Session) {
    let (alpha, beta) = (session.on("alpha"), session.site.cluster("beta"));
    let host = || sh(&alpha, "sacctmgr -nP show cluster beta format=ControlHost").ok();
    let before = host();
    let at = beta.controller_addresses().iter().position(|it| it.to_string() == before.trim());
    let registered = &beta.controller_names()[at.unwrap()];
    let id = session.submit("alpha", "-M beta");
    session.wait_starts(id, &["beta"]);
    beta.kill(registered);
    prints(&alpha, "squeue -M beta -h -o %i | grep -v ^CLUSTER", &id.to_string());
    assert_ne!(host(), before);
    assert_eq!(sh(&alpha, "srun -M beta printenv SLURM_CLUSTER_NAME").ok(), "beta\n");
    beta.start_daemon(registered);
    session.clear();
}
