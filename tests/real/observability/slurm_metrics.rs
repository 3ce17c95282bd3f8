//! Slurm's metrics endpoints: their values against slurmctld 26.05, access rules and followers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Release, eventually, full_matrix, http, skip, token,
};

use crate::scheduling::gres;
use crate::security::slurm_auth::now_s;
use crate::{ALICE, BOB, UNTIL_FINISHED, ended, reaches};

const ENABLED: &str = "MetricsType=metrics/openmetrics";
const ENDPOINTS: [&str; 5] = [
    "/metrics/jobs",
    "/metrics/nodes",
    "/metrics/partitions",
    "/metrics/jobs-users-accts",
    "/metrics/scheduler",
];
const RPC_KEY: &[u8] = b"the key of AuthAltParameters in this test";
const HTTP_KEY: &[u8] = b"the key of SlurmctldHttpAuthParameters";

/// Values by series, such as `slurm_node_cpus{node="n1"}`.
type Series = BTreeMap<String, u64>;

fn parse(body: &str) -> Series {
    let samples = body.lines().filter(|line| !line.starts_with('#'));
    let pairs = samples.map(|line| line.rsplit_once(' ').expect("a series and a value"));
    pairs.map(|(series, value)| (series.to_owned(), value.parse().expect("an integer"))).collect()
}

/// The `# TYPE` lines and the series of an endpoint.
fn scrape(cluster: &Cluster, path: &str) -> (BTreeSet<String>, Series) {
    let response = http::get_at(http::controller(cluster, "c1"), path, &[]).unwrap();
    assert_eq!(response.head.header("content-type"), Some("text/plain"), "{path}");
    let body = response.ok();
    let comments = |kind| body.lines().filter_map(move |line| line.strip_prefix(kind));
    let names = |kind| comments(kind).map(|line| line.split(' ').next()).collect::<Vec<_>>();
    assert_eq!(names("# HELP "), names("# TYPE "), "{path}");
    (comments("# TYPE ").map(str::to_owned).collect(), parse(&body))
}

/// Leaves jobs and nodes in many states.
fn run_workload(cluster: &Cluster) {
    let root = cluster.client().release(Release::V26_05);
    let (alice, bob) = (root.clone().user(ALICE), root.clone().user(BOB));
    let submit = |client: &Client, options: &str, script: &str| {
        client.sbatch(&options.split(' ').collect::<Vec<_>>(), script)
    };
    let scontrol = |words: &str| root.run("scontrol", &words.split(' ').collect::<Vec<_>>()).ok();
    scontrol("update NodeName=n3 State=DRAIN Reason=test");
    scontrol("update NodeName=n4 State=DOWN Reason=test");
    let short = ["true", "exit 3"].map(|script| submit(&alice, "-A physics -w n6", script));
    let full = submit(&alice, "-A physics -w n1 -n4 --mem=1000 --gres=gpu:2", UNTIL_FINISHED);
    let wide = submit(&bob, "-A chemistry -w n2,n5 -N2 --gres=gpu:1", UNTIL_FINISHED);
    let suspended = submit(&bob, "-A physics -p small -w n2", UNTIL_FINISHED);
    submit(&alice, "-A chemistry -w n5 --array=1-4%1", UNTIL_FINISHED);
    for id in [full, wide, suspended] {
        reaches(&root, id, "RUNNING");
    }
    short.into_iter().for_each(|id| _ = ended(&root, id));
    scontrol(&format!("suspend {suspended}"));
    scontrol("update NodeName=n1 State=DRAIN Reason=test");
    submit(&alice, "-A physics -p small -w n1", "true");
    submit(&alice, "-A physics --hold -N3-5", "true");
    submit(&alice, "-A physics --hold --array=1-5", "true");
    submit(&bob, "-A chemistry -n4 --begin=now+1day", "true");
    submit(&bob, "-A chemistry -p small -N2", "true");
    submit(&root, "-p small,main --hold", "true");
    let cancelled = submit(&bob, "-A chemistry --hold --array=1-3", "true");
    bob.run("scancel", &[&cancelled.to_string()]).ok();
    scontrol(
        "create reservation StartTime=now Duration=60 Users=root Flags=maint,ignore_jobs Nodes=n6",
    );
}

/// Whether the value of a series is a function of the workload in both implementations.
fn is_comparable(path: &str, series: &str, tracks_gpus: bool) -> bool {
    let name = series.split('{').next().unwrap();
    match name {
        // Slurm counts every reason whose number has bit 2 set.
        "slurm_partition_jobs_wait_part_node_limit" => false,
        "slurm_node_memory_free_bytes" | "slurm_partition_nodes_mem_free" => false,
        "slurm_node_gpus_alloc" | "slurm_sdiag_jobs_started" | "slurm_sdiag_jobs_failed" => true,
        // Slurm reports 0 without `AccountingStorageTRES=gres/gpu`.
        _ if name.contains("_gpus") => tracks_gpus,
        _ => path != "/metrics/scheduler",
    }
}

fn compare_with_slurmctld(shape: &ClusterSpec, tracks_gpus: bool) -> Series {
    flurm_tests::wait::avoid_midnight();
    let start = |shape: &ClusterSpec| {
        let cluster = Cluster::prepared(shape, gres_on_all_nodes);
        if tracks_gpus {
            add_accounts(&cluster);
        }
        run_workload(&cluster);
        cluster
    };
    let (ours, theirs) = std::thread::scope(|scope| {
        let theirs = scope.spawn(|| start(&shape.clone().real_of(Release::V26_05)));
        (start(shape), theirs.join().unwrap())
    });
    let mut all = Series::new();
    for path in ENDPOINTS {
        all.extend(eventually(&format!("{path} equals Slurm's"), || {
            let ((our_types, our), (their_types, their)) =
                (scrape(&ours, path), scrape(&theirs, path));
            assert_eq!(our_types, their_types, "{path}");
            let names: BTreeSet<&String> = our.keys().chain(their.keys()).collect();
            let both = names.into_iter().map(|name| (name, our.get(name), their.get(name)));
            let differing = both.filter(|(name, our, their)| match (our, their) {
                (Some(our), Some(their)) => our != their && is_comparable(path, name, tracks_gpus),
                _ => true,
            });
            let differing: Vec<String> = differing.map(|row| format!("{row:?}")).collect();
            if differing.is_empty() { Ok(our) } else { Err(differing) }
        }));
    }
    for path in ["/", "/metrics", "/metrics/none", "/metrics/jobs/"] {
        let status = |cluster| status(http::controller(cluster, "c1"), path, None);
        assert_eq!(status(&ours), status(&theirs), "{path}");
    }
    ours.assert_healthy();
    // A slurmstepd would outlive the cluster while it tries to report its job's end.
    let root = theirs.client().release(Release::V26_05);
    for user in [ALICE, BOB] {
        root.run("scancel", &["-u", user]).ok();
    }
    eventually("Slurm's jobs have ended", || {
        let left = root.run("squeue", &["-h", "-t", "R,S,CG"]).ok();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
    all
}

fn gres_on_all_nodes(dir: &Path) {
    gres::prepare(dir);
    let line = format!("Name=gpu File={}/devices/gpu[0-3]\n", dir.display());
    fs::write(dir.join("gres.conf"), line).unwrap();
}

fn add_accounts(cluster: &Cluster) {
    let root = cluster.client().release(Release::V26_05);
    root.run("sacctmgr", &["-i", "add", "account", "physics,chemistry"]).ok();
    let users = format!("{ALICE},{BOB}");
    root.run("sacctmgr", &["-i", "add", "user", &users, "account=physics,chemistry"]).ok();
}

fn compared_shape() -> ClusterSpec {
    let shape = ClusterSpec::small().nodes(6).line(ENABLED).line("GresTypes=gpu");
    // The PLANNED flag of nodes would depend on when backfill last ran.
    let shape = shape.line("SchedulerType=sched/builtin");
    let shape = shape.line("SchedulerParameters=batch_sched_delay=0,sched_interval=1");
    shape.node_words("Gres=gpu:4").partition("PartitionName=small Nodes=n[1-2] MaxNodes=1")
}

#[test]
fn metrics_equal_those_of_slurmctld() {
    if against_slurm() {
        return skip("starts both implementations itself");
    }
    let all = compare_with_slurmctld(&compared_shape(), false);
    for (series, value) in [
        ("slurm_jobs_pending", 13),
        ("slurm_jobs_hold", 7),
        ("slurm_jobs_running", 3),
        ("slurm_jobs_suspended", 1),
        ("slurm_jobs_gpus_alloc", 4),
        ("slurm_nodes_draining", 1),
        ("slurm_nodes_maint", 1),
        ("slurm_partition_gpus{partition=\"small\"}", 8),
        ("slurm_partition_jobs_wait_part_node_limit{partition=\"small\"}", 1),
        ("slurm_account_jobs_gpus_alloc{account=\"chemistry\"}", 2),
        ("slurm_sdiag_jobs_pending", 13),
        ("slurm_sdiag_jobs_running", 3),
    ] {
        assert_eq!(all[series], value, "{series}");
    }
    assert!(all["slurm_schedule_cycle_cnt"] > 0);
}

#[test]
fn metrics_equal_those_of_slurmctld_with_accounting() {
    if against_slurm() || !full_matrix() {
        return skip("starts slurmdbd and MariaDB; needs FLURM_MATRIX=full");
    }
    let shape = compared_shape().accounting(Accounting::Embedded);
    compare_with_slurmctld(&shape.line("AccountingStorageTRES=gres/gpu"), true);
}

fn status(address: SocketAddr, path: &str, token: Option<&str>) -> u16 {
    let header = token.map(|token| ("X-SLURM-USER-TOKEN", token));
    http::get_at(address, path, header.as_slice()).map_or(0, |response| response.head.status)
}

fn signed(key: &[u8], user: &str) -> String {
    token::signed(key, user, now_s(), now_s() + 600)
}

/// A cluster with tokens, whose metrics settings are in the file that [`configure`] writes.
fn start_with_keys(shape: ClusterSpec) -> Cluster {
    let shape = shape.nodes(1).line("AuthAltTypes=auth/jwt").line("Include FOLDER/metrics.conf");
    Cluster::prepared(&shape.line("AuthAltParameters=jwt_key=FOLDER/rpc.key"), |dir| {
        fs::write(dir.join("metrics.conf"), "").unwrap();
        for (name, key) in [("rpc.key", RPC_KEY), ("http.key", HTTP_KEY)] {
            fs::write(dir.join(name), key).unwrap();
            fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o600)).unwrap();
        }
    })
}

fn try_configure(cluster: &Cluster, lines: &[&str]) -> flurm_tests::Ran {
    let text = lines.join("\n").replace("FOLDER", &cluster.folder.display().to_string());
    fs::write(cluster.folder.join("metrics.conf"), text + "\n").unwrap();
    cluster.client().release(Release::V26_05).run("scontrol", &["reconfigure"])
}

fn configure(cluster: &Cluster, lines: &[&str]) {
    try_configure(cluster, lines).ok();
}

/// The statuses for no token, root, ALICE, BOB, and root with the other key.
fn statuses(address: SocketAddr, path: &str, key: &[u8], other_key: &[u8]) -> [u16; 5] {
    let [root, alice, bob] = ["root", ALICE, BOB].map(|user| Some(signed(key, user)));
    let tokens = [None, root, alice, bob, Some(signed(other_key, "root"))];
    tokens.map(|token| status(address, path, token.as_deref()))
}

/// The rules that FLURM and Slurm share.
fn check_access_rules(cluster: &Cluster, address: SocketAddr) {
    const KEYS: &str = "SlurmctldHttpAuthParameters=jwt_key=FOLDER/http.key";
    const IGNORE: &str = "MetricsParameters=ignore_private_data";
    let listed = format!("MetricsAuthUsers=nobody,{ALICE}");
    let rules: [(&[&str], _); 5] = [
        (&["PrivateData=reservations"], [401, 200, 403, 403, 401]),
        (&["PrivateData=jobs,nodes,partitions,usage", IGNORE], [200; 5]),
        (&["PrivateData=jobs", IGNORE, &listed], [401, 200, 200, 403, 401]),
        (&[], [200; 5]),
        (&[&listed], [401, 200, 200, 403, 401]),
    ];
    for (lines, expected) in rules {
        configure(cluster, &[&[ENABLED, KEYS], lines].concat());
        for path in ENDPOINTS.into_iter().chain(["/metrics"]) {
            eventually(&format!("{lines:?}: {path} answers {expected:?}"), || {
                let found = statuses(address, path, HTTP_KEY, RPC_KEY);
                if found == expected { Ok(()) } else { Err(found) }
            });
        }
    }
    let bearer = format!("Bearer {}", signed(HTTP_KEY, ALICE));
    http::get_at(address, ENDPOINTS[0], &[("Authorization", &bearer)]).unwrap().ok();
    assert_eq!(status(address, "/", None), 200);
    let closed = "CommunicationParameters=NoInAddrAny,NoCtldInAddrAny,disable_http";
    configure(cluster, &[ENABLED, closed]);
    assert_eq!(status(address, ENDPOINTS[0], None), 0, "no HTTP response");
}

#[test]
fn slurmctld_has_the_same_access_rules() {
    if !full_matrix() {
        return skip("reconfigures slurmctld often; needs FLURM_MATRIX=full");
    }
    let cluster = start_with_keys(ClusterSpec::small().real_of(Release::V26_05));
    check_access_rules(&cluster, http::controller(&cluster, "c1"));
}

/// Waits until every running controller answers as its role requires, and the leader reports
/// `pending` jobs.
fn check_roles(cluster: &Cluster, running: &[String], pending: u64) {
    eventually("only the leader reports jobs", || {
        let leader = http::controller(cluster, &cluster.wait_leader());
        for address in running.iter().map(|name| http::controller(cluster, name)) {
            let get = |path| http::get_at(address, path, &[]).unwrap();
            let (plain, quiet) = (get("/metrics/jobs"), get("/metrics/jobs?standby=empty"));
            let is_right = quiet.head.status == 200
                && if address == leader {
                    plain.body == quiet.body
                        && parse(&plain.body).get("slurm_jobs_pending") == Some(&pending)
                } else {
                    let location = format!("http://{leader}/metrics/jobs");
                    (plain.head.status, plain.head.header("location")) == (303, Some(&location))
                        && quiet.body.is_empty()
                };
            if !is_right {
                return Err(format!("{:?}", (address, plain, quiet)));
            }
        }
        Ok(())
    });
}

#[test]
fn metrics_follow_the_configuration_and_the_leader() {
    if against_slurm() {
        return skip("needs three controllers");
    }
    let cluster = start_with_keys(ClusterSpec::replicated());
    let alice = cluster.client().release(Release::V26_05).user(ALICE);
    let leader = || http::controller(&cluster, &cluster.wait_leader());
    alice.sbatch(&["--hold", "--array=1-3"], "true");
    let off = http::get_at(leader(), "/metrics/jobs", &[]).unwrap();
    assert!(off.head.status == 404 && off.body.contains(ENABLED), "{off:?}");

    configure(&cluster, &[ENABLED]);
    // A follower answers from its own files, which it reads after the commit.
    eventually("the setting is shown", || {
        let config = alice.run("scontrol", &["show", "config"]).ok();
        match config.lines().find(|line| line.starts_with("MetricsType")) {
            Some(line) if line.ends_with("= metrics/openmetrics") => Ok(()),
            other => Err(other.map(str::to_owned)),
        }
    });
    let mut running = cluster.controller_names();
    check_roles(&cluster, &running, 3);
    assert_eq!(status(leader(), "/metrics/jobs?standby=no", None), 400);
    alice.sbatch(&["--hold", "--account=a\"} 1\nslurm_jobs 7\\"], "true");
    let accounts = http::get_at(leader(), "/metrics/jobs-users-accts", &[]).unwrap().ok();
    assert_eq!(parse(&accounts)[r#"slurm_account_jobs{account="a\"} 1\nslurm_jobs 7\\"}"#], 1);

    let old = cluster.wait_leader();
    cluster.kill(&old);
    running.retain(|name| *name != old);
    check_roles(&cluster, &running, 4);

    // Without SlurmctldHttpAuthParameters, the tokens of `scontrol token` are valid.
    configure(&cluster, &[ENABLED, "PrivateData=jobs"]);
    let found = statuses(leader(), "/metrics/jobs", RPC_KEY, HTTP_KEY);
    assert_eq!(found, [401, 200, 403, 403, 401]);
    let missing = "SlurmctldHttpAuthParameters=jwt_key=FOLDER/missing.key";
    try_configure(&cluster, &[ENABLED, "PrivateData=jobs", missing]).refused();
    assert_eq!(statuses(leader(), "/metrics/jobs", RPC_KEY, HTTP_KEY), found);
    check_access_rules(&cluster, leader());
    cluster.assert_no_panic();
}
