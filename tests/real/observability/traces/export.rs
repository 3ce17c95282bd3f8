//! Sampling, invalid settings, TLS, and collectors that fail.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};

use flurm_tests::collector::Collector;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, full_matrix, ports, skip};

use super::{COMMIT, OUTER, SUBMIT, batch_tree, export_to, stop_daemons, tree, written};

/// Runs `count` jobs that a traced program submits, and returns their `TRACEPARENT`.
fn run_jobs(cluster: &Cluster, count: usize) -> Vec<String> {
    let user = cluster.client().user("nobody").with("TRACEPARENT", OUTER);
    let jobs: Vec<u32> = (0..count).map(|_| user.sbatch(&[], "echo $TRACEPARENT")).collect();
    let contexts = jobs.iter().map(|job| written(cluster, &format!("slurm-{job}.out"))).collect();
    eventually("the queue is empty", || {
        let queue = user.run("squeue", &["-h"]).ok();
        if queue.is_empty() { Ok(()) } else { Err(queue) }
    });
    contexts
}

fn restart(cluster: &Cluster, endpoint: &str, more: &[(&str, &str)]) {
    stop_daemons(cluster);
    export_to(&cluster.folder, endpoint, more);
    cluster.start_all();
    cluster.wait_idle();
}

/// The lines of a daemon's log that contain `text`.
fn logged(cluster: &Cluster, name: &str, text: &str) -> Vec<String> {
    let log = fs::read_to_string(cluster.log(name)).unwrap();
    log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
}

#[test]
fn all_daemons_sample_the_same_jobs() {
    if against_slurm() {
        return skip("Slurm exports no traces");
    }
    let collector = Collector::start();
    let sampler = ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio");
    // Only the shutdown exports.
    let late = ("OTEL_BSP_SCHEDULE_DELAY", "3600000");
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        let variables = [sampler, ("OTEL_TRACES_SAMPLER_ARG", "0.5"), late];
        export_to(dir, &collector.endpoint(), &variables);
    });
    let mut contexts: Vec<String> = Vec::new();
    while !["-00", "-01"].iter().all(|flags| contexts.iter().any(|it| it.ends_with(flags))) {
        assert!(contexts.len() < 40, "{contexts:?}");
        contexts.extend(run_jobs(&cluster, 6));
    }
    stop_daemons(&cluster);
    for context in contexts {
        let is_sampled = context.ends_with("-01");
        let expected = if is_sampled { batch_tree(&[SUBMIT, COMMIT]) } else { Vec::new() };
        assert_eq!(tree(&collector.spans(), &context[3..35]), expected, "{context}");
    }
}

#[test]
fn a_failing_collector_or_a_wrong_setting_costs_only_spans() {
    if against_slurm() {
        return skip("Slurm exports no traces");
    }
    // It takes connections and never answers.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let endpoint = format!("http://{}", silent.local_addr().unwrap());
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        let forever =
            ["OTEL_EXPORTER_OTLP_TIMEOUT", "OTEL_BSP_EXPORT_TIMEOUT"].map(|it| (it, "3600000"));
        export_to(dir, &endpoint, &[forever[0], forever[1], ("OTEL_BSP_MAX_QUEUE_SIZE", "2")]);
    });
    assert!(run_jobs(&cluster, 3).iter().all(|context| context != OUTER));

    let unused = ports::hold(ports::STORAGE, 1);
    let closed = format!("http://127.0.0.1:{}", unused.first);
    restart(&cluster, &closed, &[("OTEL_EXPORTER_OTLP_TIMEOUT", "50")]);
    run_jobs(&cluster, 3);
    let warning = format!("spans for {closed}: ");
    for name in ["c1", "n1"] {
        assert_eq!(logged(&cluster, name, "dropped the last spans").len(), 1);
        eventually("a warning", || logged(&cluster, name, &warning).pop().ok_or("none"));
    }
    run_jobs(&cluster, 1);

    restart(&cluster, &endpoint, &[("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]);
    assert_eq!(run_jobs(&cluster, 1), [OUTER]);
    for name in ["c1", "n1"] {
        assert_eq!(logged(&cluster, name, &warning).len(), 1);
        let error = "error: tracing is off: OTEL_EXPORTER_OTLP_PROTOCOL=grpc is not supported";
        assert_eq!(logged(&cluster, name, error).len(), 1);
    }
}

#[test]
fn https_verifies_the_collector_and_presents_a_client_certificate() {
    if against_slurm() || !full_matrix() {
        return skip("only for FLURM in the full matrix");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let path = |name: &str| cluster.folder.join(name).display().to_string();
    let openssl = |arguments: &str| {
        let mut command = Command::new("openssl");
        command.args(arguments.split(' ')).current_dir(&cluster.folder).stderr(Stdio::null());
        command
    };
    for name in ["server", "client"] {
        let request = format!(
            "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE \
             -keyout {name}.key -out {name}.pem"
        );
        assert!(openssl(&request).status().unwrap().success());
    }
    let port = ports::hold(ports::STORAGE, 1);
    // It prints what it receives, and ends with its input.
    let mut server = openssl(&format!(
        "s_server -accept 127.0.0.1:{} -cert server.pem -key server.key -Verify 1 \
         -verify_return_error -CAfile client.pem",
        port.first
    ));
    server.stdin(Stdio::piped()).stdout(fs::File::create(path("received")).unwrap());
    let mut server = server.spawn().unwrap();
    let received = || String::from_utf8_lossy(&fs::read(path("received")).unwrap()).into_owned();
    let endpoint = format!("https://127.0.0.1:{}", port.first);
    let export_with = |authority: &str, key: &str| {
        let variables = [
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", &*path(authority)),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &*path("client.pem")),
            ("OTEL_EXPORTER_OTLP_CLIENT_KEY", &*path(key)),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "1000"),
        ];
        restart(&cluster, &endpoint, &variables);
        run_jobs(&cluster, 1);
    };
    export_with("server.pem", "server.key");
    assert_eq!(logged(&cluster, "c1", "tracing is off: could not use").len(), 1);
    export_with("client.pem", "client.key");
    eventually("a refusal", || {
        logged(&cluster, "c1", "invalid peer certificate").pop().ok_or("none")
    });
    assert!(!received().contains("POST"));
    export_with("server.pem", "client.key");
    eventually("spans arrive", || received().find("slurm.job.id").ok_or_else(received));
    server.kill().unwrap();
    server.wait().unwrap();
}
