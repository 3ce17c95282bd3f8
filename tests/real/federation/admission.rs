//! A sibling whose key, users and rules differ from its origin's.

use std::fs;
use std::path::Path;

use flurm_tests::cluster::binary;
use flurm_tests::{ClusterSpec, eventually, munge};

use super::{Session, prints, sh};
use crate::BOB;
use crate::execution::programs::program;

const RULES: &str = r#"
function slurm_job_submit(job, partitions, uid)
    if job.name == "unwanted" then
        slurm.log_user("not wanted here")
        return slurm.ERROR
    end
    job.comment = "admitted"
    return slurm.SUCCESS
end
function slurm_job_modify() return slurm.SUCCESS end
"#;

/// Adds what both clusters have.
pub(super) fn origin(shape: ClusterSpec) -> ClusterSpec {
    shape.partition("PartitionName=near Nodes=ALL AllocNodes=localhost,127.0.0.1")
}

/// Adds the settings of beta, for a directory that [`prepare`] fills.
pub(super) fn sibling(shape: ClusterSpec) -> ClusterSpec {
    origin(shape)
        .line("AuthInfo=socket=FOLDER/munge/munge.socket.2")
        .line("JobSubmitPlugins=lua")
        .line("FederationParameters=fed_display")
        .line("DependencyParameters=disable_remote_singleton")
}

/// Gives beta its own MUNGE key, its rules, and controllers on which [`BOB`] has another name.
pub(super) fn prepare(dir: &Path) {
    if !dir.ends_with("beta") {
        return;
    }
    munge::start(&dir.join("munge"));
    fs::write(dir.join("job_submit.lua"), RULES).unwrap();
    let (passwd, users) = (dir.join("passwd"), fs::read_to_string("/etc/passwd").unwrap());
    fs::write(&passwd, users.replace(&format!("\n{BOB}:"), "\nstranger:")).unwrap();
    let script = format!(
        r#"exec unshare --mount sh -c 'mount --bind "$0" /etc/passwd && exec "$@"' {} {} "$@""#,
        passwd.display(),
        binary("flurmctld").display(),
    );
    fs::create_dir_all(dir.join("bin")).unwrap();
    program(&dir.join("bin/flurmctld"), &script);
}

/// Leaves the key trusted, which the other checks need.
pub(super) fn the_accounting_key_is_trusted_on_request(session: Session) {
    let (alpha, beta) = (session.on("alpha"), session.site.cluster("beta"));
    sh(&alpha, "squeue -M beta").refused();
    let logs = beta.controller_names().into_iter().map(|name| beta.tail(&name));
    assert!(logs.collect::<String>().contains("needs TrustAccountingKey=yes"));
    let text = beta.flurm_conf() + "TrustAccountingKey=yes\n";
    fs::write(beta.folder.join("flurm.conf"), text).unwrap();
    beta.client().run("scontrol", &["reconfigure"]).ok();
    prints(&alpha, "sinfo -M beta -h -p main -o %D | grep -v ^CLUSTER", "1");
}

pub(super) fn a_sibling_applies_its_own_rules(session: Session) {
    let admitted = session.submit("alpha", "-J wanted --cluster-constraint=far");
    session.shows("beta", admitted, "state,comment", "RUNNING admitted");
    for (client, option, reason) in [
        (session.on("alpha"), "-Junwanted", "beta: not wanted here"),
        (session.on("alpha"), "-pnear", "beta: "),
        (session.on("alpha").user(BOB), "-Jwanted", "is unknown, or is another user"),
    ] {
        let id = client.sbatch(&["--cluster-constraint=far", "-o/dev/null", option], "true");
        eventually(&format!("job {id} is held: {reason}"), || {
            let ran = sh(&client, &format!("squeue --local -h -t PD -j {id} -O reason:200"));
            let shown = ran.out.replace('_', " ");
            let is_held = shown.contains("no cluster accepts the job") && shown.contains(reason);
            if is_held { Ok(()) } else { Err(ran) }
        });
        sh(&client, &format!("scancel {id}")).ok();
    }
    // The same partition admits a job that is submitted there.
    let near = session.submit("beta", "-M beta -p near");
    session.wait_starts(near, &["beta"]);
    session.clear();
}

pub(super) fn parameters_widen_listings_and_narrow_singletons(session: Session) {
    let first = session.submit("alpha", "-M alpha -J only");
    session.wait_starts(first, &["alpha"]);
    let second = session.submit("beta", "-M beta -J only -d singleton");
    session.wait_starts(second, &["beta"]);
    prints(&session.on("beta"), "squeue -h -S cluster -O cluster", "alpha beta");
    prints(&session.on("alpha"), "squeue -h -O cluster", "alpha");
    session.clear();
}
