//! Output and exit status of the executables.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const FLURM: &str = env!("CARGO_BIN_EXE_flurm");
const FLURMCTLD: &str = env!("CARGO_BIN_EXE_flurmctld");
const FLURMD: &str = env!("CARGO_BIN_EXE_flurmd");
const FLURMSTEPD: &str = env!("CARGO_BIN_EXE_flurmstepd");

/// A temporary directory with a slurm.conf, removed on drop.
struct Site(PathBuf);

impl Site {
    /// Configures one controller on `port`, with `lines` appended.
    fn new(word: &str, port: u16, lines: &str) -> Self {
        let dir = std::env::temp_dir().join(format!("flurm-bin-{word}-{}", std::process::id()));
        std::fs::create_dir(&dir).unwrap();
        let site = Self(dir);
        let at = site.0.display();
        let text = format!(
            "ClusterName=test\nSlurmctldHost=c1(127.0.0.1)\nSlurmctldPort={port}\nSlurmUser=root\n\
             AuthType=auth/none\nStateSaveLocation={at}/state\n\
             SlurmdSpoolDir={at}/spool\nSlurmctldPidFile={at}/ctld.pid\nSlurmdPidFile={at}/d.pid\n\
             SlurmctldLogFile={at}/ctld.log\nSlurmdLogFile={at}/d.log\n\
             CommunicationParameters=NoInAddrAny,NoCtldInAddrAny\n\
             NodeName=n1 NodeAddr=127.0.0.1 Port={} CPUs=1\n\
             PartitionName=main Nodes=n1 Default=YES\n{lines}",
            port + 1
        );
        std::fs::write(site.conf(), text).unwrap();
        site
    }

    fn conf(&self) -> PathBuf {
        self.0.join("slurm.conf")
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.join(name)).unwrap_or_default()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn run(program: &str, args: &[&str], conf: Option<&Path>) -> (Option<i32>, String, String) {
    let mut command = Command::new(program);
    command.args(args).env_remove("SLURM_CONF");
    if let Some(conf) = conf {
        command.env("SLURM_CONF", conf);
    }
    outcome(&command.output().unwrap())
}

fn outcome(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Polls for at least two minutes until `condition` holds.
fn eventually(what: &str, condition: impl Fn() -> bool) {
    for _ in 0..12_000 {
        if condition() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    panic!("timed out waiting until {what}");
}

#[test]
fn every_program_prints_its_version_and_its_help() {
    let version = concat!("flurm ", env!("CARGO_PKG_VERSION"), "\n");
    for program in [FLURM, FLURMCTLD, FLURMD, FLURMSTEPD] {
        let printed = run(program, &["-V"], None);
        assert_eq!(printed, (Some(0), version.to_owned(), String::new()), "{program}");
        let (code, out, _) = run(program, &["-h"], None);
        assert_eq!(code, Some(0), "{program}");
        assert!(out.starts_with("Usage: "), "{program}: {out}");
    }
    assert_eq!(run(FLURM, &["version"], None).1, version);
}

#[test]
fn a_closed_pipe_does_not_fail_a_command() {
    let site = Site::new("pipe", 1, "");
    for args in [&["version"][..], &["conf", "check"], &["conf", "check", "--json"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(FLURM);
        let closed = command.args(args).env("SLURM_CONF", site.conf()).stdout(writer).output();
        let (code, _, err) = run(FLURM, args, Some(&site.conf()));
        assert_eq!(outcome(&closed.unwrap()), (code, String::new(), err), "{args:?}");
    }
}

#[test]
fn usage_errors_exit_with_one() {
    for program in [FLURM, FLURMCTLD, FLURMD, FLURMSTEPD] {
        let (code, out, err) = run(program, &["-Q"], None);
        assert_eq!((code, out.as_str()), (Some(1), ""), "{program}");
        let expected = if program == FLURM { "'-Q'" } else { "invalid option -- 'Q'" };
        assert!(err.contains(expected), "{program}: {err}");
    }
    for args in [&[][..], &["frobnicate"], &["conf"], &["explain"], &["whatif"]] {
        let (code, out, err) = run(FLURM, args, None);
        assert_eq!((code, out.as_str()), (Some(1), ""), "{args:?}");
        assert!(err.contains("Usage: flurm"), "{args:?}: {err}");
    }
}

#[test]
fn every_subcommand_prints_its_own_help() {
    for name in ["explain", "whatif", "conf", "conf check", "version", "wire", "wire diff"] {
        let with = |option| {
            let args: Vec<&str> = name.split(' ').chain([option]).collect();
            run(FLURM, &args, None)
        };
        let (code, out, _) = with("--help");
        assert_eq!(code, Some(0), "{name}");
        assert!(out.contains(&format!("Usage: flurm {name}")), "{out}");
        assert_eq!(with("-V"), run(FLURM, &["version"], None), "{name}");
    }
}

#[test]
fn daemons_accept_all_their_options() {
    for (program, line) in [
        (FLURMCTLD, "-cidDrRsvv -fa -L b -n -5 --host=c --systemd"),
        (FLURMD, "-bcCDMsZv -da -fb -Lc -n1 -Nd --authinfo e --conf f --conf-server g --systemd"),
        (FLURMSTEPD, "-vfa -Nb --folder c --spool d --pmix --nursery e --fork-server f"),
    ] {
        let mut args: Vec<&str> = line.split(' ').chain(["--version"]).collect();
        assert_eq!(run(program, &args, None).0, Some(0), "{program}");
        args.push("extra");
        let (code, _, err) = run(program, &args, None);
        assert_eq!(code, Some(1), "{program}");
        assert!(err.contains("unexpected argument 'extra'"), "{err}");
    }
}

#[test]
fn a_missing_configuration_is_named() {
    for program in [FLURMCTLD, FLURMD] {
        let (code, _, err) = run(program, &["-D", "-f", "/nonexistent/slurm.conf"], None);
        assert_eq!(code, Some(1), "{program}");
        assert!(err.contains("/nonexistent/slurm.conf"), "{program}: {err}");
    }
}

#[test]
fn ignoring_state_errors_is_refused_with_advice() {
    let site = Site::new("refused", 21_490, "");
    let (code, _, err) = run(FLURMCTLD, &["-i"], Some(&site.conf()));
    assert_eq!(code, Some(1));
    assert!(err.contains("-i") && err.contains("data director"), "{err}");
    let (_, _, err) = run(FLURMCTLD, &["-c", "-i", "-f", "/nonexistent"], None);
    assert!(err.contains("/nonexistent"), "{err}");
}

#[test]
fn configuration_errors_have_a_location() {
    let good = Site::new("good", 21_491, "");
    let (code, out, _) = run(FLURM, &["conf", "check"], Some(&good.conf()));
    assert_eq!(code, Some(0), "{out}");
    assert!(out.ends_with(": 0 errors, 0 warnings\n"), "{out}");
    let bad = Site::new("bad", 21_491, "SlurmdTimeuot=5\n");
    let conf = bad.conf();
    let (code, out, _) = run(FLURM, &["conf", "check", "-f", conf.to_str().unwrap()], None);
    assert_eq!(code, Some(1), "{out}");
    assert!(out.contains("slurm.conf:15:1: error: "), "{out}");
    assert!(out.contains("SlurmdTimeout"), "the likely key is named: {out}");
    let (code, _, err) = run(FLURMCTLD, &["-D"], Some(&conf));
    assert_eq!(code, Some(1));
    assert!(err.contains("slurm.conf:15:1: error: "), "{err}");
}

/// Runs `flurm conf check` and returns its exit code and its output without the directory.
fn check(site: &Site, options: &[&str]) -> (Option<i32>, String) {
    let args = [&["conf", "check"], options].concat();
    let (code, out, _) = run(FLURM, &args, Some(&site.conf()));
    (code, out.replace(&format!("{}/", site.0.display()), ""))
}

#[test]
fn the_check_fails_on_each_side_file_that_is_read() {
    let rows = [
        ("associations.conf", ""),
        ("burst_buffer.conf", "BurstBufferType=burst_buffer/lua"),
        ("cgroup.conf", ""),
        ("flurm.conf", ""),
        ("gres.conf", "GresTypes=gpu"),
        ("job_container.conf", "JobContainerType=job_container/tmpfs"),
        ("job_submit.lua", "JobSubmitPlugins=lua"),
        ("oci.conf", ""),
        ("topology.conf", "TopologyPlugin=topology/tree"),
        ("topology.yaml", ""),
    ];
    for (name, line) in rows {
        let is_wrong = |site: &Site| {
            std::fs::write(site.0.join(name), "Nonsense here=1\n").unwrap();
            let (code, out) = check(site, &[]);
            let is_named =
                out.lines().any(|line| line.starts_with(name) && line.contains(" error: "));
            assert_eq!(code, Some(i32::from(is_named)), "{out}");
            is_named
        };
        assert!(is_wrong(&Site::new("side", 21_491, line)), "{name}");
        assert!(line.is_empty() || !is_wrong(&Site::new("side", 21_491, "")), "{name} is unused");
    }
}

#[test]
fn a_missing_spank_plugin_fails_the_check_only_if_it_is_required() {
    let site = Site::new("spank", 21_491, "");
    std::fs::write(site.0.join("plugstack.conf"), "include *.stack\n").unwrap();
    for (kind, expected) in [("optional", 0), ("required", 1)] {
        std::fs::write(site.0.join("a.stack"), format!("{kind} /none/a.so\n")).unwrap();
        let (code, out) = check(&site, &[]);
        assert!(code == Some(expected) && out.contains("/none/a.so is not on"), "{out}");
    }
}

#[test]
fn slurmdbd_conf_is_checked_on_request() {
    let site = Site::new("dbd", 21_491, "");
    let file = site.0.join("slurmdbd.conf");
    assert!(check(&site, &["--dbd"]).1.contains("slurmdbd.conf: error: does not exist"));
    std::fs::write(&file, "StorageType=accounting_storage/mysql\nStoragePass=secret\n").unwrap();
    assert_eq!(check(&site, &[]).0, Some(0));
    for options in [&["--dbd", "--all"][..], &["--all", "-f", file.to_str().unwrap()]] {
        let (code, out) = check(&site, options);
        assert_eq!(code, Some(1), "{out}");
        assert!(
            out.contains("slurmdbd.conf:1:13: error: StorageType") && !out.contains("secret"),
            "{out}"
        );
    }
}

#[test]
fn the_check_tells_honoured_unnecessary_and_unenforced_settings_apart() {
    let site = Site::new(
        "effects",
        21_491,
        "SchedulerParameters=bf_max_job_user=5,bf_continue,bf_one_resv_per_job",
    );
    std::fs::write(site.0.join("acct_gather.conf"), b"# f\xfcr\nProfileHDF5Dir=/x\n").unwrap();
    std::fs::write(site.0.join("cgroup.conf"), b"# f\xfcr\nConstrainCores=yes\n").unwrap();
    let (code, out) = check(&site, &["--all"]);
    assert_eq!(code, Some(0), "{out}");
    for expected in [
        "slurm.conf:15:21: note: SchedulerParameters: `bf_max_job_user` is honoured",
        "slurm.conf:15:21: note: SchedulerParameters: `bf_continue` is unnecessary here: ",
        "slurm.conf:15:21: warning: SchedulerParameters: `bf_one_resv_per_job` is not enforced",
        "acct_gather.conf:2:1: warning: ProfileHDF5Dir: is not enforced",
        "cgroup.conf: warning: ConstrainCores: is not enforced without TaskPlugin=task/cgroup",
        " honoured, 1 unnecessary here, 3 not enforced\nslurm.conf: 0 errors, 3 warnings",
    ] {
        assert!(out.contains(expected), "{expected} in {out}");
    }
    assert!(!check(&site, &[]).1.contains("is honoured"));
}

#[test]
fn a_controller_does_not_start_with_a_missing_or_wrong_side_file() {
    for (line, name, text) in [
        ("TopologyPlugin=topology/tree", "topology.conf", None),
        ("", "topology.yaml", Some("- topology: t")),
        ("BurstBufferType=burst_buffer/lua", "burst_buffer.conf", Some("Nonsense")),
    ] {
        let site = Site::new("standby", 21_498, line);
        text.inspect(|text| std::fs::write(site.0.join(name), text).unwrap());
        let (code, _, err) = run(FLURMCTLD, &["-D", "--host", "c1"], Some(&site.conf()));
        assert_eq!((code, check(&site, &[]).0), (Some(1), Some(1)), "{name}");
        assert!(err.contains(name), "{err}");
    }
}

#[test]
fn a_controller_does_not_start_with_accounts_that_cannot_be_read() {
    let site = Site::new("accounts", 21_497, "");
    let file = site.conf().with_file_name("associations.conf");
    std::fs::write(&file, "Nonsense\n").unwrap();
    let (code, _, err) = run(FLURMCTLD, &["-D", "--host", "c1"], Some(&site.conf()));
    assert_eq!(code, Some(1));
    assert!(err.contains("associations.conf:1"), "{err}");
    // An unreadable file must not be treated as an absent one.
    std::fs::remove_file(&file).unwrap();
    std::fs::create_dir(&file).unwrap();
    let (code, _, err) = run(FLURMCTLD, &["-D", "--host", "c1"], Some(&site.conf()));
    assert_eq!(code, Some(1));
    assert!(err.contains("associations.conf"), "{err}");
}

#[test]
fn a_failed_start_is_reported_to_the_parent() {
    let site = Site::new("no-log", 21_492, "");
    // The log is opened after the fork.
    let args = ["--host", "c1", "-L", "/dev/null/log"];
    let (code, _, err) = run(FLURMCTLD, &args, Some(&site.conf()));
    assert_eq!(code, Some(1));
    assert!(err.contains("flurmctld: fatal: could not open the log /dev/null/log"), "{err}");
}

#[test]
fn an_unlisted_controller_does_not_start() {
    let site = Site::new("unlisted", 21_492, "");
    let is_reported =
        |text: &str| ["fatal: ", "nobody", "SlurmctldHost"].iter().all(|part| text.contains(part));
    // A daemon on a slow machine can fail after its parent has exited with success.
    let (code, _, err) = run(FLURMCTLD, &["--host", "nobody"], Some(&site.conf()));
    assert!(code == Some(0) || (code == Some(1) && is_reported(&err)), "{code:?}: {err}");
    eventually("the error is logged", || is_reported(&site.text("ctld.log")));
    let (code, _, err) = run(FLURMCTLD, &["-D", "--host", "nobody"], Some(&site.conf()));
    assert_eq!(code, Some(1));
    assert!(is_reported(&err), "{err}");
}

#[test]
fn a_controller_started_by_root_becomes_slurm_user() {
    if std::fs::metadata("/proc/self").unwrap().uid() != 0 {
        println!("skipped: only root can become somebody else");
        return;
    }
    let site = Site::new("user", 21_496, "");
    let conf = std::fs::read_to_string(site.conf()).unwrap();
    std::fs::write(site.conf(), conf.replace("SlurmUser=root", "SlurmUser=nobody")).unwrap();
    let nobody = 65_534;
    std::os::unix::fs::chown(&site.0, Some(nobody), Some(nobody)).unwrap();
    let (code, _, err) = run(FLURMCTLD, &["--host", "c1"], Some(&site.conf()));
    assert_eq!(code, Some(0), "{err}");
    let pid = site.text("ctld.pid").trim().to_owned();
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = |key: &str| status.lines().find(|line| line.starts_with(key)).unwrap().to_owned();
    assert_eq!(line("Uid:"), format!("Uid:\t{nobody}\t{nobody}\t{nobody}\t{nobody}"));
    assert_eq!(line("CapEff:"), "CapEff:\t0000000000000000");
    assert_eq!(std::fs::metadata(site.0.join("ctld.log")).unwrap().uid(), nobody);
    assert!(Command::new("kill").args(["-TERM", &pid]).status().unwrap().success());
    eventually("it ends", || site.text("ctld.log").contains("flurmctld ends"));
}

#[test]
fn a_daemonized_controller_handles_signals() {
    let site = Site::new("daemon", 21_494, "");
    let (code, out, err) = run(FLURMCTLD, &["--host", "c1"], Some(&site.conf()));
    assert_eq!((code, out.as_str()), (Some(0), ""), "{err}");
    let pid = site.text("ctld.pid").trim().to_owned();
    let state = || {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        stat.rsplit(')').next().and_then(|rest| rest.trim().chars().next())
    };
    let signal = |name: &str| {
        assert!(Command::new("kill").args([name, &pid]).status().unwrap().success(), "{name}");
    };
    assert!(state().is_some_and(|state| state != 'Z'), "the pid file names a living process");
    eventually("it leads", || site.text("ctld.log").contains("leads"));
    let first = site.text("ctld.log");
    assert!(first.starts_with("[20"), "lines begin with their time: {first}");
    std::fs::rename(site.0.join("ctld.log"), site.0.join("ctld.log.1")).unwrap();
    signal("-USR2");
    eventually("the log is reopened", || site.0.join("ctld.log").exists());
    let conf = std::fs::read_to_string(site.conf()).unwrap();
    std::fs::write(site.conf(), conf.replace("NodeName=n1 ", "Nonsense=n1 ")).unwrap();
    signal("-HUP");
    eventually("it rejects the configuration", || {
        site.text("ctld.log").contains("could not reconfigure: ")
    });
    std::fs::write(site.conf(), conf).unwrap();
    signal("-TERM");
    eventually("it ends", || state().is_none_or(|state| state == 'Z'));
    assert!(site.text("ctld.log").contains("flurmctld ends"));
    assert!(!site.0.join("ctld.pid").exists(), "the pid file goes with the daemon");
}

/// Every hour, a long job on the only CPU is followed by a medium one and three short ones.
fn hourly_jobs() -> String {
    let mut rows = String::from("Account|Submit|Start|End|ReqCPUS|TimelimitRaw\n");
    for hour in 0..10 {
        let jobs = [
            ("long", 900),
            ("long", 10),
            ("<b>medium", 900),
            ("short", 10),
            ("short", 10),
            ("short", 10),
        ];
        for (nth, (account, seconds)) in (0..).zip(jobs) {
            let at = 1_800_000_000 + 3_600 * hour + nth;
            rows += &format!("{account}|{at}|{at}|{}|1|{}\n", at + seconds, seconds / 60 + 1);
        }
    }
    rows
}

#[test]
fn whatif_replays_an_exclusive_job_on_a_node_below_the_default_memory_of_its_gpus() {
    let lines = "GresTypes=gpu\nAccountingStorageTRES=gres/gpu\nSelectTypeParameters=CR_Core_Memory\n\
        NodeName=g1 CPUs=8 RealMemory=8000 Gres=gpu:2\nPartitionName=gpu Nodes=g1 DefMemPerGPU=6000\n";
    let site = Site::new("whatif-gpus", 1, lines);
    let rows = "Partition|Submit|Start|End|ReqTRES|AllocTRES|SubmitLine\n\
        gpu|2026-01-05T00:00:00|2026-01-05T00:00:00|2026-01-05T00:03:00|cpu=1,mem=500M,node=1|\
        cpu=8,gres/gpu=2,mem=500M,node=1|sbatch --exclusive --mem=500 job\n";
    let record = site.0.join("past");
    std::fs::write(&record, rows).unwrap();
    let (_, out, err) = run(FLURM, &["whatif", record.to_str().unwrap()], Some(&site.conf()));
    assert!(out.contains("1 of 1 jobs run"), "{out}{err}");
}

#[test]
fn whatif_reports_groups_and_writes_names_as_text() {
    let site = Site::new("whatif", 1, "");
    let (record, page) = (site.0.join("past"), site.0.join("report.html"));
    std::fs::write(&record, hourly_jobs()).unwrap();
    let whatif = |options: &[&str]| {
        run(FLURM, &[&["whatif", record.to_str().unwrap()], options].concat(), Some(&site.conf()))
    };
    let (code, out, err) = whatif(&["--html", page.to_str().unwrap(), "--cleanup", "5"]);
    assert_eq!(code, Some(0), "{err}");
    let row = |name: &str| {
        Vec::from_iter(out.lines().find_map(|it| it.strip_prefix(name)).unwrap().split_whitespace())
    };
    assert_eq!(row("<b>medium"), ["00:00:00", "00:15:18", "10"], "{out}");
    assert_eq!(row("1 CPU")[2], "60", "{out}");
    let html = site.text("report.html");
    assert!(
        html.contains("&lt;b&gt;medium") && !html.contains("<b>medium") && !html.contains("NaN")
    );
    assert_eq!(html.matches("<polyline").count(), 6);
    assert!(whatif(&["--since", "2030-01-01"]).2.contains("contains no job that ran"));
    assert!(whatif(&["--since", "yesterday"]).2.contains("YYYY-MM-DD"));
    assert!(whatif(&["--cluster", "other"]).2.contains("names no clusters"));
    // With one CPU there is no gap to fill.
    assert!(whatif(&["--tune"]).1.contains("No setting that was tried is clearly better"));
}

#[test]
fn whatif_replays_allocations_and_reports_its_fidelity() {
    let lines = "NodeName=n2 NodeAddr=127.0.0.1 CPUs=4\nPartitionName=four Nodes=n2\n\
        SelectTypeParameters=CR_CPU\n";
    let site = Site::new("fidelity", 1, lines);
    let record = site.0.join("past");
    // The first job has `#SBATCH --exclusive`, so the second one waits for it.
    let fidelity = |second_start: u64| {
        let rows = format!(
            "JobID|Partition|Submit|Start|End|ReqCPUS|AllocTRES|SubmitLine\n\
             1|four|1800000000|1800000000|1800001000|1|cpu=4,node=1|sbatch a.sh\n\
             2|four|1800000010|{second_start}|{}|1|cpu=1,node=1|sbatch --wrap a|b\n",
            second_start + 60
        );
        std::fs::write(&record, rows).unwrap();
        let (code, out, err) =
            run(FLURM, &["whatif", "--json", record.to_str().unwrap()], Some(&site.conf()));
        assert_eq!(code, Some(0), "{err}");
        serde_json::from_str::<serde_json::Value>(&out).unwrap()["fidelity"].take()
    };
    let found = fidelity(1_800_001_000);
    assert!(found["same_resources"] == 2 && found["same_wait"] == 2, "{found}");
    assert_eq!(found["trusted"], true, "{found}");
    assert!(found["missing_columns"].to_string().contains("Timelimit"), "{found}");
    let found = fidelity(1_800_009_000);
    assert_eq!(found["warnings"][0], "the mean wait differs by more than a quarter", "{found}");
}

#[test]
fn whatif_tune_recommends_what_the_later_jobs_confirm() {
    let lines = "NodeName=n2 NodeAddr=127.0.0.1 CPUs=2\nPartitionName=two Nodes=n2\n\
        SchedulerParameters=enable_user_top\nSelectTypeParameters=CR_CPU\n";
    let site = Site::new("tune", 1, lines);
    let mut rows = String::from("Partition|Account|Submit|Start|End|ReqCPUS|TimelimitRaw\n");
    // While a wide job waits for a long one, a medium job and short ones compete for the other CPU.
    let jobs = [
        ("a", 1, 3_000),
        ("a", 1, 60),
        ("a", 2, 10),
        ("medium", 1, 900),
        ("b", 1, 10),
        ("b", 1, 10),
        ("b", 1, 10),
    ];
    for hour in 0..10 {
        for (nth, (account, cpus, seconds)) in (0..).zip(jobs) {
            let at = 1_800_000_000 + 3_600 * hour + nth;
            rows +=
                &format!("two|{account}|{at}|{at}|{}|{cpus}|{}\n", at + seconds, seconds / 60 + 1);
        }
    }
    let record = site.0.join("past");
    std::fs::write(&record, rows).unwrap();
    let before = site.text("slurm.conf");
    let (_, out, err) =
        run(FLURM, &["whatif", "--tune", record.to_str().unwrap()], Some(&site.conf()));
    assert!(out.starts_with("21 jobs since"), "{out}{err}");
    assert!(
        out.contains("slurm.conf:\nSchedulerParameters=enable_user_top,bf_learned_times\n"),
        "{out}"
    );
    assert!(out.contains("\n  medium (3 jobs): 00:01:28 instead of 00:00:58\n"), "{out}");
    assert_eq!(site.text("slurm.conf"), before);
}
