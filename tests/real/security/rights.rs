//! Permissions of coordinators, operators and administrators. Skipped against Slurm, since they are
//! defined in associations.conf.

use flurm_tests::{Client, ClusterSpec, eventually};

use crate::scheduling::accounts::{each_release, of};
use crate::{ALICE, BOB, ended, reaches};

const COORDINATOR: &str = "games";
pub(super) const OPERATOR: &str = "mail";
const ADMINISTRATOR: &str = "news";

pub(super) const ASSOCIATIONS: &str = "\
Cluster - 'try'
Parent - 'root'
Account - 'science'
Account - 'arts'
User - 'mail':DefaultAccount='root':AdminLevel='Operator'
User - 'news':DefaultAccount='root':AdminLevel='Administrator'
Parent - 'science'
Account - 'physics'
User - 'games':DefaultAccount='science':Coordinator='science'
Parent - 'physics'
User - 'backup':DefaultAccount='physics'
Parent - 'arts'
User - 'daemon':DefaultAccount='arts'
User - 'backup'
";

fn refuses(client: &Client, program: &str, words: &[&str]) {
    let ran = client.run(program, words);
    let output = ["Access/permission denied", "Invalid user id", "Permission denied"];
    assert!(output.iter().any(|words| ran.err.contains(words)), "{words:?}: {ran:?}");
}

fn queue(client: &Client) -> Vec<u32> {
    let text = client.run("squeue", &["-h", "-o", "%i", "-S", "i"]).ok();
    text.split_whitespace().map(|id| id.parse().expect("a number")).collect()
}

#[test]
fn coordinators_act_for_jobs_of_their_accounts() {
    let shape =
        ClusterSpec::small().line("PrivateData=jobs").line("AccountingStorageEnforce=associations");
    each_release(&shape, ASSOCIATIONS, |cluster, release| {
        let [alice, bob] = [ALICE, BOB].map(|user| of(cluster, user, release));
        let games = of(cluster, COORDINATOR, release);
        let own = alice.sbatch(&["-t5", "--comment=x"], "srun sleep 300; sleep 300");
        let others = bob.sbatch(&["-t5", "-o", "/dev/null"], "sleep 300");
        reaches(&alice, own, "RUNNING");
        reaches(&bob, others, "RUNNING");
        assert_eq!(queue(&games), [own], "physics is below science, arts is not");
        assert_eq!(queue(&bob), [others]);
        let job = format!("JobId={own}");
        games.run("scontrol", &["update", &job, "Comment=seen"]).ok();
        assert_eq!(alice.job(own).get("Comment"), "seen");
        refuses(&games, "scontrol", &["update", &job, "Account=arts"]);
        refuses(&games, "scontrol", &["update", &format!("JobId={others}"), "Comment=mine"]);
        refuses(&games, "scancel", &[&others.to_string()]);
        refuses(&games, "scontrol", &["suspend", &others.to_string()]);
        games.run("scontrol", &["suspend", &own.to_string()]).ok();
        games.run("scontrol", &["resume", &own.to_string()]).ok();
        let step = format!("{own}.0");
        eventually("the step runs", || {
            let steps = games.run("squeue", &["-hs", "-o%i"]).ok();
            if steps.contains(&step) { Ok(()) } else { Err(steps) }
        });
        let cancelled = games.run("scancel", &[&step]);
        assert_eq!((cancelled.status, cancelled.err.as_str()), (0, ""));
        games.run("scancel", &[&own.to_string()]).ok();
        assert_eq!(ended(&alice, own).get("JobState"), "CANCELLED");
        bob.run("scancel", &[&others.to_string()]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn operators_manage_jobs_and_administrators_also_nodes() {
    let shape = ClusterSpec::small().line("PrivateData=jobs,nodes,partitions");
    each_release(&shape, ASSOCIATIONS, |cluster, release| {
        let bob = of(cluster, BOB, release);
        let [mail, news] = [OPERATOR, ADMINISTRATOR].map(|user| of(cluster, user, release));
        let job = bob.sbatch(&["-t5", "-o", "/dev/null"], "sleep 300");
        reaches(&bob, job, "RUNNING");
        refuses(&bob, "scontrol", &["show", "node", "n1"]);
        let drain = ["update", "NodeName=n1", "State=DRAIN", "Reason=test"];
        let comment = ["update", &format!("JobId={job}"), "AdminComment=seen"];
        for client in [&mail, &news] {
            assert_eq!(queue(client), [job]);
            client.run("scontrol", &["update", &format!("JobId={job}"), "Priority=77"]).ok();
            let times = ["ReservationName=r", "StartTime=now+1hours", "Duration=10", "NodeCnt=1"];
            let create = [&["create"][..], &times, &["Users=root"]].concat();
            client.run("scontrol", &create).ok();
            client.run("scontrol", &["delete", "ReservationName=r"]).ok();
        }
        refuses(&mail, "scontrol", &drain);
        refuses(&mail, "scontrol", &comment);
        refuses(&mail, "scontrol", &["update", "PartitionName=main", "State=DOWN"]);
        refuses(&mail, "scontrol", &["reconfigure"]);
        news.run("scontrol", &drain).ok();
        assert!(news.node("n1").get("State").contains("DRAIN"));
        news.run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
        news.run("scontrol", &comment).ok();
        assert_eq!(news.job(job).get("AdminComment"), "seen");
        news.run("scontrol", &["reconfigure"]).ok();
        mail.run("scancel", &[&job.to_string()]).ok();
        assert_eq!(ended(&bob, job).get("JobState"), "CANCELLED");
        cluster.wait_idle();
    });
}
