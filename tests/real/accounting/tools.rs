//! Workflow tools, seff and slurmrestd on the embedded store.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use flurm_tests::client::{cache, repository};
use flurm_tests::process::Daemon;
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Release, eventually, full_matrix, releases, skip,
};

use super::external::{prints, run};
use crate::{ALICE, alice, each_release, ended};

fn embedded() -> ClusterSpec {
    ClusterSpec::small().accounting(Accounting::Embedded)
}

/// Copies a file of tests/real/tools to the working directory, which the jobs' user can read.
fn install(cluster: &Cluster, name: &str) {
    fs::copy(repository().join("tests/real/tools").join(name), cluster.work().join(name)).unwrap();
}

/// The command lines with which ReFrame, Snakemake, Parsl, Toil and AiiDA poll their jobs.
#[test]
fn workflow_tools_learn_how_jobs_ended() {
    each_release(&embedded(), |_, client| {
        let name = format!("run-{}", client.of_release().number());
        let id = client.sbatch(&["-J", &name, "-w", "n2"], "exit 3");
        let snakemake = "sacct -X --parsable2 --clusters all --noheader --format=JobIdRaw,State \
                         --starttime 2020-01-01T00:00 --endtime now --name";
        prints(client, &format!("{snakemake} {name}"), &format!("{id}|FAILED"));
        let toil = format!("sacct -n -j {id} --format JobIDRaw,State,ExitCode -P -S 2020-01-01");
        prints(client, &toil, &format!("{id}|FAILED|3:0\n{id}.batch|FAILED|3:0"));

        let seconds = client.clone().with("SLURM_TIME_FORMAT", "%s");
        let reframe =
            format!("sacct -S 2020-01-01 -P -j {id} -o jobid,state,exitcode,end,nodelist");
        let end = crate::unix_time(&ended(client, id), "EndTime");
        let listed = run(&seconds, &reframe);
        assert_eq!(listed.lines().nth(1), Some(&*format!("{id}|FAILED|3:0|{end}|n2")), "{listed}");

        let parsl = run(client, &format!("sacct -X --noheader --format=jobid,state%20 --job {id}"));
        assert_eq!(parsl.split_whitespace().collect::<Vec<_>>(), [&*id.to_string(), "FAILED"]);
        let fields = run(client, "sacct --helpformat");
        let fields: Vec<&str> = fields.split_whitespace().collect();
        let aiida = run(client, &format!("sacct --format={} -p --jobs={id}", fields.join(",")));
        let counts: Vec<usize> = aiida.lines().map(|line| line.matches('|').count()).collect();
        assert_eq!(counts, [fields.len(); 3], "{aiida}");
    });
}

#[test]
fn submitit_sees_completed_failed_and_cancelled_jobs() {
    let cluster = Cluster::start(&embedded());
    install(&cluster, "watch_submitit.py");
    let python = cache().join("tools/bin/python3").display().to_string();
    let printed = alice(&cluster).run(&python, &["watch_submitit.py"]).ok();
    assert_eq!(printed, "COMPLETED FAILED CANCELLED\n");
}

#[test]
fn snakemake_finishes_a_workflow() {
    if !full_matrix() {
        return skip("needs FLURM_MATRIX=full and `ci/tools --nightly`");
    }
    let cluster = Cluster::start(&embedded());
    install(&cluster, "Snakefile");
    // Snakemake removes SLURM_CONF from the environment of its srun.
    let (srun, conf) = (cluster.work().join("srun"), cluster.slurm_conf());
    fs::write(
        &srun,
        format!("#!/bin/sh\nSLURM_CONF={} exec /usr/bin/srun \"$@\"\n", conf.display()),
    )
    .unwrap();
    fs::set_permissions(&srun, fs::Permissions::from_mode(0o755)).unwrap();
    // The wrapper of docs/guide/jobs.md, whose first reply is lost.
    let sbatch = cluster.work().join("sbatch");
    let wrapper = "#!/bin/sh\nexport SLURM_SUBMIT_KEY=\"$(cat /proc/sys/kernel/random/uuid)\"\n\
                   /usr/bin/sbatch \"$@\" > /dev/null; exec /usr/bin/sbatch \"$@\"\n";
    fs::write(&sbatch, wrapper).unwrap();
    fs::set_permissions(&sbatch, fs::Permissions::from_mode(0o755)).unwrap();
    let tools = cache().join("tools-nightly/bin");
    let path = format!("{}:{}:/usr/bin", cluster.work().display(), tools.display());
    let client = alice(&cluster).with("PATH", &path);
    run(&client, "snakemake --executor slurm --jobs 2 --slurm-init-seconds-before-status-checks=2");
    for name in ["a.txt", "b.txt"] {
        let id = fs::read_to_string(cluster.work().join(name)).unwrap();
        prints(&client, &format!("sacct -nPX -o state -j {}", id.trim()), "COMPLETED");
    }
    prints(&client, "sacct -nPX -o jobid", "1\n2");
}

#[test]
fn seff_reports_the_efficiency_of_a_job() {
    let Some(checkout) = std::env::var_os("FLURM_SLURM_SUITE") else {
        return skip("Debian has no seff: set FLURM_SLURM_SUITE to a checkout of Slurm 22.05");
    };
    let cluster = Cluster::start(&embedded());
    let seff = PathBuf::from(checkout).join("contribs/seff/seff");
    fs::copy(seff, cluster.work().join("seff")).unwrap();
    let client = alice(&cluster);
    let id = client.sbatch(&["-c2", "--mem=300"], "timeout 2 sh -c 'while :; do :; done'; true");
    prints(&client, &format!("sacct -nP -o state -j {id}"), "COMPLETED\nCOMPLETED");
    let report = run(&client, &format!("perl seff {id}"));
    for part in ["State: COMPLETED (exit code 0)", "Cores per node: 2", "% of 300.00 MB"] {
        assert!(report.contains(part), "{report}");
    }
    assert!(report.contains("CPU Efficiency: ") && !report.contains("CPU Efficiency: 0.00%"));
}

/// slurmrestd on a Unix socket, and a user's token.
struct Rest {
    daemon: Daemon,
    socket: PathBuf,
    version: &'static str,
    token: String,
}

impl Rest {
    fn start(cluster: &Cluster, client: &Client) -> Self {
        let release = client.of_release();
        let version = match release {
            Release::V22_05 => "v0.0.38",
            Release::V24_11 => "v0.0.42",
            Release::V26_05 => "v0.0.45",
        };
        let socket = cluster.work().join(format!("rest-{version}"));
        // With SLURM_JWT set, slurmrestd passes on the token of each request.
        let server = client
            .clone()
            .user("nobody")
            .with("SLURM_JWT", "daemon")
            .with("SLURMRESTD_SECURITY", "disable_unshare_sysv,disable_unshare_files");
        let address = format!("unix:{}", socket.display());
        let command = server.command("slurmrestd", &["-a", "rest_auth/jwt", &address]);
        let daemon = Daemon::start(command, &cluster.log("slurmrestd"));
        eventually("slurmrestd listens", || {
            assert!(daemon.alive(), "{}", cluster.tail("slurmrestd"));
            UnixStream::connect(&socket)
        });
        let token = run(client, "scontrol token").trim().replace("SLURM_JWT=", "");
        Self { daemon, socket, version, token }
    }

    /// Returns the response without white space. A request with a body is a POST.
    fn request(&self, api: &str, path: &str, body: &str) -> String {
        let method = if body.is_empty() { "GET" } else { "POST" };
        let request = format!(
            "{method} /{api}/{}/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: Close\r\n\
             X-SLURM-USER-NAME: {ALICE}\r\nX-SLURM-USER-TOKEN: {}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.version,
            self.token,
            body.len(),
        );
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response.split_whitespace().collect()
    }

    #[track_caller]
    fn shows(&self, api: &str, path: &str, part: &str) {
        let response = self.request(api, path, "");
        assert!(response.starts_with("HTTP/1.1200") && response.contains(part), "{response}");
    }

    /// Submits a job and returns its ID.
    fn submit(&self, directory: &Path) -> u32 {
        let script = r##""script":"#!/bin/sh\nexit 0""##;
        let job = format!(r#""name":"rest","current_working_directory":"{}""#, directory.display());
        let key = self.version;
        let body = match self.version {
            "v0.0.38" => format!(
                r#"{{{script},"job":{{{job},"environment":{{"SLURM_SUBMIT_KEY":"old"}}}}}}"#
            ),
            _ => {
                format!(r#"{{"job":{{{script},{job},"environment":["SLURM_SUBMIT_KEY={key}"]}}}}"#)
            }
        };
        let response = self.request("slurm", "job/submit", &body);
        let id = response.split("\"job_id\":").nth(1).and_then(|rest| rest.split(',').next());
        id.and_then(|id| id.parse().ok()).unwrap_or_else(|| panic!("no job ID in {response}"))
    }
}

impl Drop for Rest {
    fn drop(&mut self) {
        self.daemon.signal("TERM");
    }
}

#[test]
fn slurmrestd_serves_jobs_and_accounts_to_a_token() {
    let shape =
        embedded().line("AuthAltTypes=auth/jwt").line("AuthAltParameters=jwt_key=FOLDER/jwt.key");
    let cluster = Cluster::prepared(&shape, |dir| {
        fs::write(dir.join("jwt.key"), "a key of thirty-two bytes, or more").unwrap();
        fs::set_permissions(dir.join("jwt.key"), fs::Permissions::from_mode(0o600)).unwrap();
    });
    run(&cluster.client(), "sacctmgr -i add account lab,two");
    run(&cluster.client(), &format!("sacctmgr -i add user {ALICE} account=lab,two"));
    for release in releases(&Release::ALL) {
        let client = alice(&cluster).release(release);
        let mut rest = Rest::start(&cluster, &client);
        let id = rest.submit(&cluster.work());
        assert_eq!(rest.submit(&cluster.work()), id, "the key returns the first job");
        prints(&client, &format!("sacct -nPX -o state -j {id}"), "COMPLETED");
        for (api, path, part) in [
            ("slurm", "ping", r#""pings":[{"hostname""#),
            ("slurm", "nodes", r#""name":"n2""#),
            ("slurm", "partitions", r#""name":"main""#),
            ("slurm", &format!("job/{id}"), r#""name":"rest""#),
            ("slurmdb", &format!("job/{id}"), r#""account":"lab""#),
            ("slurmdb", "jobs", "COMPLETED"),
            ("slurmdb", "accounts", r#""name":"lab""#),
            ("slurmdb", "associations", &format!(r#""user":"{ALICE}""#)),
            ("slurmdb", "users", &format!(r#""name":"{ALICE}""#)),
            ("slurmdb", "qos", r#""name":"normal""#),
            ("slurmdb", "clusters", r#""name":"try""#),
            ("slurmdb", "tres", r#""type":"billing""#),
        ] {
            rest.shows(api, path, part);
        }
        if release == Release::V26_05 {
            for account in ["two", "lab"] {
                let user = format!(r#"{{"name":"{ALICE}","default":{{"account":"{account}"}}}}"#);
                let response =
                    rest.request("slurmdb", "users", &format!(r#"{{"users":[{user}]}}"#));
                assert!(response.starts_with("HTTP/1.1200"), "{response}");
                prints(
                    &client,
                    &format!("sacctmgr -nP show user {ALICE} format=defaultaccount"),
                    account,
                );
            }
        }
        rest.token = flurm_tests::token::signed(b"another key", ALICE, 0, u32::MAX.into());
        let response = rest.request("slurmdb", "accounts", "");
        assert!(!response.contains(r#""name":"lab""#), "{response}");
    }
    cluster.assert_healthy();
}
