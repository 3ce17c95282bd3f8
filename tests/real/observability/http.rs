//! HTTP on the controller port: bad and unfinished requests cost Slurm's clients nothing.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use flurm_tests::conf::against_slurm;
use flurm_tests::skip;
use flurm_tests::{Cluster, ClusterSpec, http};

use crate::alice;

/// Sends the parts of a request, and returns the status line.
fn status(address: SocketAddr, parts: &[&str]) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_nodelay(true).unwrap();
    parts.iter().for_each(|part| stream.write_all(part.as_bytes()).unwrap());
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    String::from_utf8_lossy(&start).into_owned()
}

#[test]
fn bad_requests_are_refused_and_unfinished_ones_block_nobody() {
    if against_slurm() {
        return skip("22.05 serves no HTTP");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let address = http::controller(&cluster, "c1");
    assert_eq!(status(address, &["GE", "T /livez HTTP/1.1\r", "\n\r", "\n"])[9..10], *"2");
    assert_eq!(status(address, &["GET /nothing HTTP/1.1\n\n"]), "HTTP/1.1 404");
    assert_eq!(status(address, &["POST /livez HTTP/1.1\r\n\r\n"]), "HTTP/1.1 405");
    assert_eq!(status(address, &["GET \u{1} nonsense\r\n\r\n"]), "HTTP/1.1 400");

    assert_eq!(http::get_at(address, "/metrics/jobs", &[]).unwrap().head.status, 404);
    // The clients of 22.05 would reject MetricsType.
    std::fs::write(cluster.folder.join("flurm.conf"), cluster.flurm_conf() + "Metrics=yes\n")
        .unwrap();
    cluster.client().run("scontrol", &["reconfigure"]).ok();

    let unfinished = |_| {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(b"GET /livez HTTP/1.1\r\nHost: ").unwrap();
        stream
    };
    let _held: Vec<TcpStream> = (0..200).map(unfinished).collect();
    alice(&cluster).sbatch(&["--hold"], "true");
    let metrics = http::get_at(address, "/metrics/jobs", &[]).unwrap().ok();
    assert!(metrics.lines().any(|line| line == "slurm_jobs_pending 1"), "{metrics}");
    cluster.assert_healthy();
}
