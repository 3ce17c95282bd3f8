//! Accounts, fair share and QOS from associations.conf. Skipped against Slurm, which would need
//! slurmdbd.

use std::time::Instant;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, releases, skip};

use crate::{ALICE, BOB, ended, reaches};

/// Alice in physics, Bob in both; physics has three times the shares of biology.
const ASSOCIATIONS: &str = "\
# As `sacctmgr dump` writes it, and two QOS.
QOS - normal
QOS - urgent:Priority=10:UsageFactor=2.0
Cluster - 'try':Fairshare=1:QOS='normal'
Parent - 'root'
User - 'root':DefaultAccount='root':AdminLevel='Administrator':Fairshare=1
Account - 'physics':Description='Physics':Organization='uni':Fairshare=30:QOS='normal,urgent'
Account - 'biology':Fairshare=9
Parent - 'physics'
User - 'backup':DefaultAccount='physics':Fairshare=2
User - 'daemon':DefaultAccount='physics':Fairshare=1
Parent - 'biology'
User - 'daemon':Fairshare=parent
";

fn accounted() -> ClusterSpec {
    ClusterSpec::small()
        .line("PriorityType=priority/multifactor")
        .line("PriorityWeightFairshare=1000")
        .line("PriorityWeightQOS=500")
        .line("AccountingStorageEnforce=associations,qos")
}

/// Runs a test with this associations.conf and each selected client release.
pub(crate) fn each_release(
    shape: &ClusterSpec,
    associations: &str,
    test: impl Fn(&Cluster, Release),
) {
    with_releases(&releases(&Release::ALL), shape, associations, test);
}

fn with_releases(
    releases: &[Release],
    shape: &ClusterSpec,
    associations: &str,
    test: impl Fn(&Cluster, Release),
) {
    if against_slurm() {
        return skip("Slurm needs slurmdbd for associations");
    }
    let write = |dir: &std::path::Path| {
        std::fs::write(dir.join("associations.conf"), associations).expect("write the file");
    };
    let cluster = Cluster::prepared(shape, write);
    for &release in releases {
        println!("clients of {}", release.number());
        test(&cluster, release);
    }
    cluster.assert_healthy();
}

pub(crate) fn of(cluster: &Cluster, user: &str, release: Release) -> Client {
    cluster.client().user(user).release(release)
}

/// Rows of sshare with these fields, such as `root||0.000000`.
fn shares(client: &Client, fields: &str) -> Vec<String> {
    let text = client.run("sshare", &["-a", "-P", "-n", "-o", fields]).ok();
    text.lines().map(|line| line.trim().to_owned()).collect()
}

#[test]
fn sshare_shows_the_tree_and_its_shares() {
    each_release(&accounted(), ASSOCIATIONS, |cluster, release| {
        let alice = of(cluster, ALICE, release);
        let lines = shares(&alice, "Account,User,RawShares,NormShares");
        let expected = [
            "root|||0.000000",
            "root|root|1|0.025000",
            "biology||9|0.225000",
            "biology|daemon|parent|0.225000",
            "physics||30|0.750000",
            "physics|backup|2|0.666667",
            "physics|daemon|1|0.333333",
        ];
        assert_eq!(lines, expected);
        let mine = alice.run("sshare", &["-P", "-n", "-U", "-o", "Account,User"]).ok();
        assert_eq!(mine.trim(), "physics|backup");
    });
}

#[test]
fn usage_lowers_fair_share_priority() {
    let started = Instant::now();
    each_release(&accounted(), ASSOCIATIONS, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        let used = alice.sbatch(&["-N2", "--exclusive"], "sleep 3");
        ended(&alice, used);
        let all = alice.sbatch(&["-N2", "--exclusive", "-t", "60"], "sleep 300");
        reaches(&alice, all, "RUNNING");
        let first = alice.sbatch(&[], "exit 0");
        let second = bob.sbatch(&[], "exit 0");
        let third = bob.sbatch(&["-A", "biology"], "exit 0");
        let urgent = alice.sbatch(&["--qos=urgent"], "exit 0");
        let shown = |id: u32| {
            let text = alice.run("sprio", &["-h", "-o", "%F %Q", "-j", &id.to_string()]).ok();
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        // Of four user associations, Alice has all the usage; Bob in the same account ranks just
        // above her.
        let expected = ["250 0", "500 0", "1000 0", "250 500"];
        eventually("the factors", || {
            let now = [first, second, third, urgent].map(shown);
            if now == expected { Ok(()) } else { Err(now) }
        });
        let usage = shares(&alice, "Account,User,RawUsage");
        let raw = |key: &str| {
            let line = usage.iter().find_map(|line| line.strip_prefix(key));
            line.and_then(|usage| usage.parse::<u64>().ok()).unwrap_or_default()
        };
        let mine = raw("physics|backup|");
        let capacity = 8 * (started.elapsed().as_secs() + 1);
        assert!((24..=capacity).contains(&mine), "8 CPUs for some seconds: {usage:?}");
        assert_eq!([raw("root||"), raw("physics||")], [mine, mine], "{usage:?}");
        assert_eq!(raw("physics|daemon|"), 0);
        assert_eq!(alice.job(first).get("Account"), "physics");
        assert_eq!(alice.job(first).get("QOS"), "normal");
        let root = cluster.client().release(release);
        for id in [first, second, third, urgent, all] {
            root.run("scancel", &[&id.to_string()]).ok();
        }
        cluster.wait_idle();
    });
}

#[test]
fn submit_needs_an_allowed_account_and_qos() {
    each_release(&accounted(), ASSOCIATIONS, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        let refused = |client: &Client, options: &[&str]| {
            client.try_sbatch(&[&["-H"], options].concat(), "exit 0").refused()
        };
        let text = refused(&alice, &["-A", "biology"]);
        assert!(text.contains("Invalid account or account/partition combination"), "{text}");
        let text = refused(&of(cluster, "bin", release), &[]);
        assert!(text.contains("Invalid account or account/partition combination"), "{text}");
        for (client, options) in
            [(&alice, &["--qos=nosuch"][..]), (&bob, &["--qos=urgent", "-A", "biology"][..])]
        {
            let text = refused(client, options);
            assert!(text.contains("Invalid qos specification"), "{text}");
        }
        let good = bob.sbatch(&["-H", "--qos=urgent", "-A", "Physics"], "exit 0");
        assert_eq!(bob.job(good).get("QOS"), "urgent");
        bob.run("scancel", &[&good.to_string()]).ok();
        cluster.wait_idle();
    });
}

/// One account per kind of limit.
const LIMITED: &str = "\
QOS - normal
QOS - two:MaxTRESPerUser=cpu=2:MaxSubmitJobsPerUser=2
Cluster - 'try':Fairshare=1:QOS='normal,two'
Parent - 'root'
Account - 'jobs':MaxJobs=1
Account - 'cpus':GrpTRES=cpu=3
Account - 'wide':MaxTRESPerJob=node=1
Account - 'short':MaxWallDurationPerJob=10
Account - 'group':GrpJobs=1
Account - 'gate':GrpSubmitJobs=1
Parent - 'jobs'
User - 'backup':DefaultAccount='jobs'
Parent - 'cpus'
User - 'backup'
Parent - 'wide'
User - 'backup'
Parent - 'short'
User - 'backup'
Parent - 'group'
User - 'backup'
User - 'daemon'
Parent - 'gate'
User - 'backup'
";

#[test]
fn limits_keep_jobs_pending_with_their_reason() {
    let shape = ClusterSpec::small().cpus(8).line("AccountingStorageEnforce=limits,qos");
    each_release(&shape, LIMITED, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        let minutes = ["-t", "5"];
        let submit = |client: &Client, options: &[&str]| {
            client.sbatch(&[&minutes[..], options].concat(), "sleep 300")
        };
        let waits = |client: &Client, id: u32, reason: &str| {
            eventually(&format!("job {id} waits for {reason}"), || {
                let record = client.job(id);
                let state = (record.get("JobState"), record.get("Reason"));
                if state == ("PENDING", reason) { Ok(()) } else { Err(record) }
            });
        };
        let runs = |id: u32| reaches(&alice, id, "RUNNING");
        let jobs = ["jobs", "jobs"].map(|account| submit(&alice, &["-A", account]));
        let cpus = ["-n2", "-n2"].map(|tasks| submit(&alice, &["-A", "cpus", tasks]));
        let wide = submit(&alice, &["-A", "wide", "-N2"]);
        let range = alice.sbatch(&["-A", "wide", "-N1-2"], "exit 0");
        assert_eq!(ended(&alice, range).get("NumNodes"), "1", "the most that the account allows");
        let long = submit(&alice, &["-A", "short", "-t", "11"]);
        let cut = alice.sbatch(&["-A", "short"], "exit 0");
        assert_eq!(alice.job(cut).get("TimeLimit"), "00:10:00", "the account's MaxWall");
        let group = [submit(&alice, &["-A", "group"]), submit(&bob, &["-A", "group"])];
        let two = ["-n2", "-n1"].map(|tasks| submit(&alice, &["-A", "short", "--qos=two", tasks]));
        for id in [jobs[0], cpus[0], group[0], two[0]] {
            runs(id);
        }
        waits(&alice, jobs[1], "AssocMaxJobsLimit");
        waits(&alice, cpus[1], "AssocGrpCpuLimit");
        waits(&alice, wide, "AssocMaxNodePerJobLimit");
        waits(&alice, long, "AssocMaxWallDurationPerJobLimit");
        waits(&bob, group[1], "AssocGrpJobsLimit");
        waits(&alice, two[1], "QOSMaxCpuPerUserLimit");
        let gate = submit(&alice, &["-A", "gate", "-H"]);
        for options in [&["-A", "gate"][..], &["-A", "short", "--qos=two"][..]] {
            let text = alice.try_sbatch(&[&minutes[..], options].concat(), "exit 0").refused();
            assert!(text.contains("Job violates accounting/QOS policy"), "{text}");
        }
        let root = cluster.client().release(release);
        root.run("scancel", &[&jobs[0].to_string(), &two[0].to_string()]).ok();
        runs(jobs[1]);
        runs(two[1]);
        let rest = [wide, long, gate, cpus[1], group[1], cpus[0], group[0], jobs[1], two[1]];
        for id in rest {
            root.run("scancel", &[&id.to_string()]).ok();
        }
        cluster.wait_idle();
    });
}

/// At most two GPUs per user and per job, and three in total.
const GPUS: &str = "\
QOS - normal
QOS - gpus:MaxTRESPerUser=gres/gpu=2:GrpTRES=gres/gpu=3:MaxTRESPerJob=gres/gpu=2:Flags=DenyOnLimit
Cluster - 'try':QOS='normal,gpus'
Parent - 'root'
Account - 'physics'
Parent - 'physics'
User - 'backup'
User - 'daemon'
";

#[test]
fn gpus_count_for_limits_shares_and_priorities() {
    let shape = ClusterSpec::small()
        .line("AccountingStorageEnforce=limits,qos")
        .line("GresTypes=gpu")
        .node_words("Gres=gpu:4")
        .line("PriorityType=priority/multifactor")
        .line("PriorityWeightTRES=GRES/gpu=1000")
        .partition("PartitionName=dear Nodes=n[1-2] TRESBillingWeights=\"CPU=1,GRES/gpu=10\"");
    each_release(&shape, GPUS, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        let submit = |client: &Client, gpus: &str| {
            let options = ["-t5", "--qos=gpus", "-p", "dear", "-o", "/dev/null", "--gres", gpus];
            client.sbatch(&options, "sleep 300")
        };
        let waits = |client: &Client, id: u32, reason: &str| {
            eventually(&format!("job {id} waits for {reason}"), || {
                let record = client.job(id);
                let state = (record.get("JobState"), record.get("Reason"));
                if state == ("PENDING", reason) { Ok(()) } else { Err(record) }
            });
        };
        let before = alice.run("sshare", &["-P", "-n", "-U", "-o", "RawUsage"]).ok();
        let first = submit(&alice, "gpu:2");
        reaches(&alice, first, "RUNNING");
        let second = submit(&alice, "gpu:1");
        waits(&alice, second, "QOSMaxGRESPerUser");
        let others = submit(&bob, "gpu:2");
        waits(&bob, others, "QOSGrpGRES");
        let shown = bob.run("sprio", &["-h", "-o", "%T", "-j", &others.to_string()]).ok();
        assert!(shown.contains("gres/gpu=250"), "two of eight: {shown}");
        let rejection = bob.try_sbatch(&["--qos=gpus", "--gres=gpu:3"], "exit 0").refused();
        assert!(rejection.contains("QOSMaxGRESPerUser"), "{rejection}");
        std::thread::sleep(std::time::Duration::from_secs(2));
        let after = alice.run("sshare", &["-P", "-n", "-U", "-o", "RawUsage"]).ok();
        let [before, after] = [before, after].map(|text| text.trim().parse::<u64>().unwrap());
        assert!(after >= before + 40, "21 units a second: {before}, {after}");
        let root = cluster.client().release(release);
        for job in [first, second, others] {
            root.run("scancel", &[&job.to_string()]).ok();
        }
        cluster.wait_idle();
    });
}

#[test]
fn remote_licenses_are_allocated() {
    let resource = "Resource - 'fluent':Server=flex:Count=40:Allowed=10\n";
    let text = format!("{ASSOCIATIONS}{resource}");
    each_release(&accounted(), &text, |cluster, release| {
        let alice = of(cluster, ALICE, release);
        let shown = alice.run("scontrol", &["-o", "show", "licenses"]).ok();
        let words = ["LicenseName=fluent@flex", "Total=4", "Remote=yes"];
        assert!(words.iter().all(|word| shown.contains(word)), "{shown}");
        let first = alice.sbatch(&["-L", "fluent@flex:3"], "sleep 300");
        reaches(&alice, first, "RUNNING");
        let second = alice.sbatch(&["-L", "fluent@flex:2"], "exit 0");
        eventually("the second waits for licences", || {
            let record = alice.job(second);
            if record.get("Reason") == "Licenses" { Ok(()) } else { Err(record) }
        });
        alice.run("scancel", &[&first.to_string()]).ok();
        assert_eq!(ended(&alice, second).get("JobState"), "COMPLETED");
        let rejection = alice.try_sbatch(&["-L", "fluent@flex:5"], "exit 0").refused();
        assert!(rejection.contains("Invalid license specification"), "{rejection}");
        cluster.wait_idle();
    });
}

/// Output of `scontrol show assoc_mgr` with whitespace collapsed.
fn assoc_mgr(client: &Client, options: &[&str]) -> String {
    let text = client.run("scontrol", &[&["show", "assoc_mgr"], options].concat()).ok();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn scontrol_shows_limits_and_usage() {
    let shape = ClusterSpec::small().cpus(8).line("AccountingStorageEnforce=limits,qos");
    each_release(&shape, LIMITED, |cluster, release| {
        let alice = of(cluster, ALICE, release);
        let submitted = Instant::now();
        let runs = alice.sbatch(&["-A", "cpus", "--qos=two", "-n2", "-t", "5"], "sleep 300");
        reaches(&alice, runs, "RUNNING");
        let waits = alice.sbatch(&["-A", "cpus", "-n2", "-t", "5"], "sleep 300");
        let shown = assoc_mgr(&alice, &["flags=assoc", "accounts=cpus", "users=backup"]);
        let account = "Account=cpus UserName= Partition= Priority=0 ID=3";
        for part in [account, "ParentAccount=root(1)", "GrpTRES=cpu=3(2),", "UserName=backup("] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        // Two CPUs for five minutes, less one CPU minute per 30 s of run time.
        let least = 9_u64.saturating_sub((submitted.elapsed().as_secs() + 1) / 30);
        let left = |minutes| shown.matches(&format!("GrpTRESRunMins=cpu=N({minutes})")).count();
        assert!((least..=10).any(|minutes| left(minutes) == 2), "{shown}");
        for part in ["GrpJobs=N(1)", "GrpSubmitJobs=N(2)"] {
            assert_eq!(shown.matches(part).count(), 2, "{part}: {shown}");
        }
        if release != Release::V22_05 {
            assert!(shown.contains("Lineage=/cpus/0-backup/"), "{shown}");
        }
        assert!(!shown.contains("QOS=") && !shown.contains("Account=jobs"), "{shown}");
        let shown = assoc_mgr(&alice, &["flags=qos,users"]);
        let user = "UserName=backup(34) DefAccount=jobs DefWckey= AdminLevel=None";
        for part in [user, "QOS=normal(1)", "MaxSubmitJobsPU=2(1)", "MaxTRESPU=cpu=2(2),"] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        root_cancels(cluster, release, &[runs, waits]);
        cluster.wait_idle();
    });
}

fn root_cancels(cluster: &Cluster, release: Release, ids: &[u32]) {
    let ids: Vec<String> = ids.iter().map(u32::to_string).collect();
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    cluster.client().release(release).run("scancel", &ids).ok();
}

#[test]
fn job_update_is_validated_against_associations() {
    let shape = ClusterSpec::small()
        .line("AccountingStorageEnforce=associations,limits,qos")
        .line("PartitionName=side Nodes=n1");
    let associations = format!(
        "{ASSOCIATIONS}Parent - 'root'\nAccount - 'small':GrpSubmitJobs=2\n\
         Parent - 'small'\nUser - 'backup':Partition='main'\n"
    );
    with_releases(&Release::ALL, &shape, &associations, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        let root = cluster.client().release(release);
        let update = |client: &Client, job: &dyn std::fmt::Display, change: &str| {
            client.run("scontrol", &["update", &format!("JobId={job}"), change])
        };
        let refused = |client: &Client, job: &dyn std::fmt::Display, change: &str, why: &str| {
            let error = update(client, job, change).refused();
            assert!(error.contains(why), "{job} {change}: {error}");
        };
        let shown =
            |id: u32| format!("{} {}", root.job(id).get("Account"), root.job(id).get("QOS"));

        let job = alice.sbatch(&["-H"], "true");
        let array = alice.sbatch(&["-H", "--array=1-3"], "true");
        for id in [job.to_string(), array.to_string(), format!("{array}_2")] {
            refused(&alice, &id, "Account=biology", "Invalid account");
            refused(&alice, &id, "Account=nosuch", "Invalid account");
            refused(&alice, &id, "QOS=nosuch", "Invalid qos");
        }
        refused(&root, &job, "Account=biology", "Invalid account");
        assert_eq!(shown(job), "physics normal");

        refused(&alice, &array, "Account=small", "violates accounting/QOS policy");
        update(&alice, &format!("{array}_1"), "Account=small").ok();
        update(&alice, &job, "Account=Small").ok();
        update(&alice, &job, "Account=small").ok();
        refused(&alice, &format!("{array}_2"), "Account=small", "violates accounting/QOS policy");
        refused(&alice, &job, "Partition=side", "Invalid account");
        refused(&alice, &array, "QOS=urgent", "Invalid qos");
        refused(&alice, &job, "Account=", "Invalid account");
        update(&alice, &job, "Account=physics").ok();
        update(&alice, &job, "QOS=URGENT").ok();
        assert_eq!(shown(job), "physics urgent");
        update(&alice, &job, "QOS=").ok();
        assert_eq!(shown(job), "physics normal");

        let other = bob.sbatch(&["-H", "--qos=urgent"], "true");
        // The move succeeds, but the job cannot start with a QOS that its new account lacks.
        update(&bob, &other, "Account=biology").ok();
        bob.run("scontrol", &["release", &other.to_string()]).ok();
        eventually("the job waits for a valid QOS", || match bob.job(other) {
            record if record.get("Reason") == "InvalidQOS" => Ok(()),
            record => Err(record),
        });
        bob.run("scontrol", &["hold", &other.to_string()]).ok();
        update(&bob, &other, "QOS=normal").ok();
        refused(&bob, &other, "QOS=urgent", "Invalid qos");
        update(&root, &other, "QOS=urgent").ok();
        update(&bob, &other, "Partition=side").ok();
        assert_eq!(shown(other), "biology urgent");

        for id in [job, array, other] {
            root.run("scancel", &[&id.to_string()]).ok();
        }
        cluster.wait_idle();
    });
}

/// The forms that `sacctmgr dump` writes for relative QOS lists and descriptions.
const DUMPED: &str = "\
Cluster - 'try':Fairshare=1:QOS='normal'
Parent - 'root'
Account - 'chem':Description='grant #12: salts':Fairshare=1:GrpTRES=cpu=1:QOS='+high'
Parent - 'chem'
User - 'backup':DefaultAccount='chem':Comment='new':Fairshare=2147483647:QOS='-high'
User - 'daemon':DefaultAccount='chem':Fairshare=1:MaxJobsAccrue=3:QOS='-high,-normal'
";

#[test]
fn a_dump_is_enforced_and_its_absence_refuses_jobs() {
    let shape = ClusterSpec::small().line("AccountingStorageEnforce=limits,qos");
    with_releases(&[Release::ALL[0]], &shape, DUMPED, |cluster, release| {
        let (alice, bob) = (of(cluster, ALICE, release), of(cluster, BOB, release));
        for (client, qos) in [(&alice, "--qos=high"), (&bob, "--qos=high"), (&bob, "--qos=normal")]
        {
            let text = client.try_sbatch(&[qos], "exit 0").refused();
            assert!(text.contains("Invalid qos specification"), "{text}");
        }
        let job = alice.sbatch(&["-n2"], "exit 0");
        let waits_for = |reason: &str| {
            eventually(reason, || {
                let record = alice.job(job);
                if record.get("Reason") == reason { Ok(()) } else { Err(record) }
            });
        };
        waits_for("AssocGrpCpuLimit");
        let file = cluster.slurm_conf().with_file_name("associations.conf");
        std::fs::remove_file(file).expect("remove the file");
        cluster.client().run("scontrol", &["reconfigure"]).ok();
        waits_for("InvalidAccount");
        let text = alice.try_sbatch(&[], "exit 0").refused();
        assert!(text.contains("AccountingStorageEnforce is set, but there is neither"), "{text}");
    });
}
