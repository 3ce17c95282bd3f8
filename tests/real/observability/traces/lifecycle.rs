//! The spans of a job, and the context in its environment.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::collector::{Collector, Span};
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, Release, eventually, releases, skip};

use super::{
    COMMIT, OUTER, SUBMIT, await_span, batch_tree, export_to, stop_daemons, tree, written,
};

const ACCOUNTING: &str = "job>accounting@flurmctld";
const STORE: &str = "accounting>store@flurmdbd";
const STEP: &str = "run>step@flurmd";

#[test]
fn one_trace_follows_a_job_across_daemons_and_a_failover() {
    if against_slurm() {
        return skip("Slurm exports no traces");
    }
    let collector = Collector::start();
    let shape = ClusterSpec::replicated().nodes(1).accounting(Accounting::Embedded);
    let shape = shape.line("Prolog=FOLDER/site").line("Epilog=FOLDER/site");
    let cluster = Cluster::prepared(&shape.line("PrologSlurmctld=FOLDER/site"), |dir| {
        let output = dir.join("work").join("site.env");
        let script = format!("#!/bin/sh\nenv >> {}\n", output.display());
        fs::write(dir.join("site"), script).unwrap();
        fs::set_permissions(dir.join("site"), fs::Permissions::from_mode(0o755)).unwrap();
        let header = ("OTEL_EXPORTER_OTLP_HEADERS", "authorization=Bearer%20secret");
        export_to(dir, &collector.endpoint(), &[header, ("OTEL_RESOURCE_ATTRIBUTES", "site=x")]);
    });
    let user = cluster.client().user("nobody").with("TRACEPARENT", OUTER).with("TRACESTATE", "a=b");
    let body = "env > job.env; srun printenv TRACEPARENT > step.env
        srun --export=NONE /usr/bin/printenv TRACEPARENT > bare.env
        sbatch --parsable --wrap 'echo $TRACEPARENT > inner.env' > inner.id; exit 3";
    let name = "<b>\"a\"\nb";
    let job = user.sbatch(&["--hold", "-J", name], body);
    let submit = await_span(&collector, job, "submit");
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    eventually("a new leader releases the job", || {
        let ran = user.run("scontrol", &["release", &job.to_string()]);
        if ran.status == 0 { Ok(()) } else { Err(ran.err) }
    });
    let inner = written(&cluster, "inner.id").parse().unwrap();
    for (job, name) in [(job, "accounting"), (job, "job"), (inner, "accounting"), (inner, "job")] {
        await_span(&collector, job, name);
    }
    // The old leader replays its log and catches up.
    cluster.start_daemon(&leader);
    eventually("all controllers are up to date", || {
        let ran = cluster
            .client()
            .run(&flurm_tests::cluster::binary("flurm").to_string_lossy(), &["status"]);
        if ran.status == 0 { Ok(()) } else { Err(ran.out) }
    });
    stop_daemons(&cluster);

    let more = [SUBMIT, COMMIT, ACCOUNTING, "run>prolog@flurmd", "cleanup>epilog@flurmd"];
    let expected = batch_tree(&[&more[..], &[STEP, STEP]].concat());
    assert_eq!(tree(&collector.spans(), &submit.trace), expected);
    let [root, run, batch] = ["job", "run", "batch"].map(|name| await_span(&collector, job, name));
    assert_ne!(root.get("process.pid"), submit.get("process.pid"));
    let keys = ["slurm.job.name", "slurm.job.user", "slurm.job.state", "slurm.exit.code", "site"];
    assert_eq!(keys.map(|key| root.get(key)), [name, "nobody", "FAILED", "3", "x"]);
    assert_eq!((root.error.as_deref(), &*root.links["submitter"]), (Some("FAILED"), &OUTER[3..52]));
    assert_eq!((batch.get("slurm.node.name"), batch.get("slurm.exit.code")), ("n1", "3"));
    let head = collector.last_head();
    assert!(head.starts_with("POST /v1/traces ") && head.contains(": Bearer secret\r"), "{head}");

    check_environments(&cluster, &run);
    let [inner_root, inner_run] = ["job", "run"].map(|name| await_span(&collector, inner, name));
    assert_eq!(inner_root.links["submitter"], run.context());
    assert_eq!(written(&cluster, "inner.env"), format!("00-{}-01", inner_run.context()));
}

/// The job's processes have the context of `run`; the daemons' settings and spans are nowhere else.
fn check_environments(cluster: &Cluster, run: &Span) {
    let context = format!("00-{}-01", run.context());
    let environment = written(cluster, "job.env");
    let mut traced: Vec<&str> = environment.lines().filter(|it| it.contains("TRACE")).collect();
    traced.sort_unstable();
    let expected = [format!("FLURM_SUBMIT_TRACEPARENT={OUTER}"), format!("TRACEPARENT={context}")];
    assert_eq!(traced, expected);
    for name in ["step.env", "bare.env"] {
        assert_eq!(written(cluster, name), context);
    }
    assert!(!(environment + &written(cluster, "site.env")).contains("OTEL_"));
    for name in [cluster.controller_names(), cluster.node_names()].concat() {
        let log = fs::read_to_string(cluster.log(&name)).unwrap();
        assert!(!log.contains("otel.") && !log.contains("secret"), "{log}");
    }
}

#[test]
fn arrays_hetjobs_requeues_and_allocations_have_complete_traces() {
    if against_slurm() {
        return skip("Slurm exports no traces");
    }
    let collector = Collector::start();
    let shape = ClusterSpec::small().nodes(2).accounting(Accounting::Sqlite);
    let cluster = Cluster::prepared(&shape, |dir| export_to(dir, &collector.endpoint(), &[]));
    let user = cluster.client().user("nobody").with("TRACEPARENT", "00-$(id)\n<b>");
    let root_of = |job| await_span(&collector, job, "job");

    let requeued = user.sbatch(&["--requeue", "-w", "n1"], "echo up > up; sleep 600");
    written(&cluster, "up");
    // A new flurmd and a controller that replays its log finish the trace.
    await_span(&collector, requeued, "launch");
    for name in ["n1", "c1"] {
        cluster.stop(name);
        cluster.start_daemon(name);
    }
    user.run("scontrol", &["requeuehold", &requeued.to_string()]).ok();
    let first = root_of(requeued);
    user.run("scancel", &[&requeued.to_string()]).ok();

    let array = user.sbatch(&["--array=1-2"], "true");
    let (last_task, first_task) = (root_of(array), root_of(array + 1));
    let het = user.sbatch(&["-n1", ":", "-n1"], "true");
    let (leader, component) = (root_of(het), root_of(het + 1));
    for release in releases(&[Release::V22_05, Release::V24_11, Release::V26_05]) {
        // srun never replaces a variable that it already has.
        for (program, client) in
            [("salloc", user.clone()), ("srun", user.clone().without("TRACEPARENT"))]
        {
            let print = ["sh", "-c", "echo $SLURM_JOB_ID $TRACEPARENT"];
            let printed = client.release(release).run(program, &print).ok();
            let (job, context) = printed.trim().split_once(' ').unwrap();
            let run = await_span(&collector, job.parse().unwrap(), "run");
            assert_eq!(context, format!("00-{}-01", run.context()), "{program}");
        }
    }
    let count = |name| collector.spans().iter().filter(|span| span.name == name).count();
    eventually("every attempt is accounted for", || {
        let counts = (count("job"), count("accounting"));
        if counts.0 == counts.1 { Ok(()) } else { Err(counts) }
    });
    stop_daemons(&cluster);

    let spans = collector.spans();
    for root in [&first, &last_task, &leader] {
        assert_eq!(tree(&spans, &root.trace), batch_tree(&[SUBMIT, COMMIT, ACCOUNTING, STORE]));
        assert!(!root.links.contains_key("submitter") && root.error.is_none(), "{root:?}");
    }
    assert_eq!(first.get("slurm.job.state"), "REQUEUED");
    assert_eq!(await_span(&collector, requeued, "batch").get("flurm.recovered"), "true");
    let second = spans.iter().find(|span| span.context() == first.links["requeue"]).unwrap();
    assert_eq!(second.get("slurm.job.state"), "CANCELLED");
    let pending = [">job@flurmctld", STORE, ACCOUNTING, "job>queue@flurmctld"];
    assert_eq!(tree(&spans, &second.trace), pending);
    assert_eq!(tree(&spans, &first_task.trace), batch_tree(&[ACCOUNTING, STORE]));
    assert_eq!(first_task.get("slurm.array.task_id"), "1");
    assert_eq!(first_task.links["submission"], last_task.context());
    assert_eq!(component.links["submission"], leader.context());
    assert!(tree(&spans, &component.trace).contains(&"job>run@flurmctld".into()));
}
