//! Access control of the probes and `/metrics/flurm`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{SystemTime, UNIX_EPOCH};

use flurm_tests::accounting::DBD;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, Release, full_matrix, skip, token};

use super::target::{Target, append};

const KEY: &[u8] = b"a key of thirty-two bytes, or more";
const METRICS: &str = "/metrics/flurm";

fn start(shape: ClusterSpec) -> Cluster {
    let shape = shape.nodes(1).line("AuthAltTypes=auth/jwt");
    Cluster::prepared(&shape.line("AuthAltParameters=jwt_key=FOLDER/jwt.key"), |dir| {
        let path = dir.join("jwt.key");
        fs::write(&path, KEY).expect("write the key");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("chmod");
    })
}

/// The status of `path` without a token, with an invalid one, for a user and for root.
fn statuses(target: Target, path: &str) -> [u16; 4] {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
    let sign = |key: &[u8], user| Some(token::signed(key, user, now, now + 3_600));
    let tokens = [None, sign(&[7; 32], "root"), sign(KEY, "nobody"), sign(KEY, "root")];
    tokens.map(|token| target.get(path, token.as_deref()).head.status)
}

#[test]
fn metrics_are_off_by_default_and_follow_private_data() {
    if against_slurm() {
        return skip("Slurm has no /metrics/flurm");
    }
    let cluster = start(ClusterSpec::small().accounting(Accounting::Sqlite));
    let [controller, node, dbd] = ["c1", "n1", DBD].map(|name| Target::of(&cluster, name));
    for target in [controller, node, dbd] {
        target.wait_status("/readyz", 204);
        assert_eq!((target.status("/livez"), target.status(METRICS)), (204, 404));
    }
    assert_eq!(statuses(controller, "/readyz?verbose"), [401, 401, 403, 200]);
    assert_eq!(node.get("/readyz?verbose", None).ok(), "registered: ok\nauth: ok\n");
    assert_eq!(dbd.get("/readyz?verbose", None).ok(), "database: ok\nauth: ok\n");

    let reconfigure = |slurm: &str, slurmdbd: &str| {
        append(&cluster.slurm_conf(), slurm);
        append(&cluster.slurmdbd_conf(DBD), slurmdbd);
        cluster.client().run("scontrol", &["reconfigure"]).ok();
        cluster.client().run("sacctmgr", &["-i", "reconfigure"]).ok();
    };
    let private = "PrivateData=jobs,nodes,partitions,usage";
    reconfigure(
        &format!("MetricsType=metrics/openmetrics\n{private}"),
        "Parameters=metrics\nPrivateData=jobs",
    );
    for target in [controller, dbd] {
        target.wait_status(METRICS, 401);
        assert_eq!(statuses(target, METRICS), [401, 401, 403, 200]);
    }
    node.wait_status(METRICS, 403);
    assert_eq!(statuses(node, METRICS), [403; 4]);
    for target in [node, dbd] {
        target.wait_status("/readyz?verbose", 204);
    }

    let path = cluster.slurmdbd_conf(DBD);
    let text = fs::read_to_string(&path).expect("read slurmdbd.conf");
    fs::write(&path, text.replace("Parameters=metrics\n", "")).expect("write slurmdbd.conf");
    reconfigure(
        "MetricsParameters=ignore_private_data",
        "Parameters=metrics,metrics_ignore_private_data",
    );
    for target in [controller, node, dbd] {
        target.wait_status(METRICS, 200);
    }
}

#[test]
fn controller_reports_its_embedded_accounting_store() {
    if against_slurm() {
        return skip("Slurm has no /metrics/flurm");
    }
    let shape = ClusterSpec::small().accounting(Accounting::Embedded);
    let cluster = start(shape.line("MetricsType=metrics/openmetrics"));
    let controller = Target::of(&cluster, "c1");
    controller.wait_for("flurm_accounting_store_up", |is_up| is_up == 1.0);
    cluster.client().user("nobody").run("sacct", &[]).ok();
    let queries = "flurm_rpc_duration_seconds_count{type=\"DBD_GET_JOBS_COND\"}";
    controller.wait_for(queries, |count| count == 1.0);
    assert!(controller.scrape().value("flurm_disk_size_bytes{directory=\"accounting\"}") > 0.0);
}

#[test]
fn probes_have_the_status_codes_of_slurm() {
    if against_slurm() || !full_matrix() {
        return skip("starts both kinds of daemons; needs FLURM_MATRIX=full");
    }
    for line in ["PrivateData=jobs", "KillWait=3"] {
        let observe = |shape: ClusterSpec| {
            // slurmctld ignores `AuthAltParameters` for HTTP.
            let keys = "SlurmctldHttpAuthParameters=jwt_key=FOLDER/jwt.key";
            // It selects the clients of 26.05, which know that key.
            let metrics = "MetricsType=metrics/openmetrics";
            let cluster = start(shape.line(line).line(keys).line(metrics));
            let [controller, node] = ["c1", "n1"].map(|name| Target::of(&cluster, name));
            [controller, node].into_iter().for_each(|it| it.wait_status("/readyz", 204));
            ["/livez", "/healthz", "/readyz", "/readyz?verbose", "/readyz?other"]
                .map(|path| (path, statuses(controller, path), statuses(node, path)))
        };
        let mut expected = observe(ClusterSpec::small().real_of(Release::V26_05));
        // slurmctld refuses a user with 500, which also means "not ready".
        let verbose_for_user = &mut expected[3].1[2];
        assert_eq!(std::mem::replace(verbose_for_user, 403), 500);
        assert_eq!(observe(ClusterSpec::small()), expected);
    }
}
