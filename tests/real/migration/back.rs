//! A Slurm cluster that moves to FLURM and back, by the guide's commands.

use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Release, eventually, releases};

use super::guide::{Site, blocks};
use super::site::{GUIDE, RECORD, prints, run};
use crate::{ALICE, UNTIL_FINISHED, ended, finish, first_text, reaches};

const DBD_QUEUE: &str = "sdiag | sed -n 's/^DBD Agent queue size: *//p'";
const HISTORY: &str = "sacct -aDnP -S now-1hour -o jobid,state,exitcode,start,end,elapsed,nodelist";

/// Runs scontrol. slurmctld 22.05 refuses changes while it waits for a job's index in the database.
fn change(client: &Client, arguments: &str) {
    eventually(arguments, || {
        let ran = client.run("scontrol", &arguments.split(' ').collect::<Vec<_>>());
        if ran.err.contains("DB index is being set") { Err(ran) } else { Ok(ran) }
    })
    .ok();
}

fn assert_ran(site: &Site, jobs: &[u32], tasks: &[u32]) {
    let mut expected: Vec<String> = jobs.iter().map(u32::to_string).collect();
    expected.extend(tasks.iter().map(|task| format!("task{task}")));
    expected.sort();
    let ran = first_text(&site.cluster.work().join("ran"));
    let mut ran: Vec<&str> = ran.lines().collect();
    ran.sort_unstable();
    assert_eq!(ran, expected);
}

fn assert_reported_as_lost(site: &Site, job: u32) {
    let flurm = |line: &str| site.host().run("bash", &["-c", line]);
    assert!(flurm("flurm migrate back --accept-losses").refused().contains("State=INACTIVE"));
    let checked = flurm("flurm migrate back --check");
    let loss = format!("cannot be carried: job {job} of {ALICE}: it was submitted to FLURM");
    assert!(checked.status == 1 && checked.out.contains(&loss), "{}", checked.out);
}

#[test]
fn a_site_goes_back_with_its_history_holds_and_dependencies() {
    for release in releases(&Release::ALL) {
        let shape = ClusterSpec::small().nodes(1).cpus(4).real_of(release);
        let site =
            Site::new(Cluster::start(&shape.accounting(Accounting::Slurmdbd(release))), release);
        let (root, alice) = (site.root(), site.root().user(ALICE));
        let until_finished = format!("{RECORD}; {UNTIL_FINISHED}");
        let [suspended, requeued] = [(); 2].map(|()| alice.sbatch(&[], &until_finished));
        let failing = alice.sbatch(&["-H"], &format!("{RECORD}; exit 3"));
        let [satisfied, never] = [suspended, failing]
            .map(|id| alice.sbatch(&["-H", "-d", &format!("afterok:{id}")], RECORD));
        let array = alice.sbatch(&["-H", "-a", "1-5"], "echo task$SLURM_ARRAY_TASK_ID >> ran");
        prints(&root, "cat ran | wc -l", "2");
        run(&root, &format!("scontrol suspend {suspended}"));
        change(&alice, &format!("update jobid={array}_5 comment=split"));
        reaches(&alice, suspended, "SUSPENDED");
        prints(&root, "sacct -aXnP -S now-1hour -s S -E now -o jobid", &suspended.to_string());

        run(&root, &format!("strigger --set --fini --jobid={failing} --program=/bin/true"));
        // slurmctld records a split array when it next lists or saves it.
        run(&root, "squeue");
        prints(&root, DBD_QUEUE, "0");
        site.follow(GUIDE, "Import");
        run(&root, &format!("scontrol resume {suspended}; scontrol requeuehold {requeued}"));
        finish(&site.cluster, suspended);
        run(&alice, &format!("scontrol release {failing},{never}; scontrol release {array}_1"));
        run(&alice, &format!("scancel {array}_2"));
        run(&root, &format!("scontrol hold {array}_3"));
        let (new, lost) = (alice.sbatch(&[], RECORD), alice.sbatch(&["-H"], RECORD));
        assert_eq!(ended(&alice, suspended).get("JobState"), "COMPLETED");
        [failing, new].into_iter().for_each(|id| _ = ended(&alice, id));
        prints(&root, "grep -c task1 ran", "1");

        assert_reported_as_lost(&site, lost);
        run(&alice, &format!("scancel {lost}"));
        let [close, rest @ ..] = &blocks(GUIDE, "Go back to slurmctld")[..] else { panic!() };
        site.run(close, "n1");
        let finished = format!("{HISTORY} | grep -v PENDING");
        let queue = "squeue -hr -o '%i %r' | sort";
        let (history, holds) = (run(&root, &finished), run(&root, queue));
        let kinds = format!("{array}_3 JobHeldAdmin\n{array}_4 JobHeldUser");
        assert!(holds.contains(&kinds), "{holds}");
        site.run(&rest.concat(), "n1");

        let without_reason = |text: &str| text.replace("job requeued in held state", "JobHeldUser");
        eventually("slurmctld has the queue", || match without_reason(&run(&root, queue)) {
            shown if shown == without_reason(&holds) => Ok(()),
            shown => Err(format!("{shown}, expected {holds}")),
        });
        prints(&root, DBD_QUEUE, "0");
        assert_eq!(run(&root, &finished), history);
        finish(&site.cluster, requeued);
        change(&root, &format!("release {array}_3"));
        // A requeued job waits two minutes otherwise.
        change(&root, &format!("update jobid={requeued} starttime=now"));
        change(&root, &format!("release {requeued}"));
        for job in [satisfied.to_string(), format!("{array}_4"), format!("{array}_5")] {
            change(&alice, &format!("release {job}"));
        }
        let last = alice.sbatch(&[], RECORD);
        assert!(last > lost, "{last}");
        prints(&alice, "squeue -h -o '%i %r'", &format!("{never} DependencyNeverSatisfied"));
        let ids = [suspended, requeued, requeued, failing, satisfied, new, last];
        assert_ran(&site, &ids, &[1, 3, 4, 5]);
        prints(&root, &format!("{HISTORY} | awk '/PENDING|RUNNING/' | wc -l"), "0");
        prints(&root, &format!("sacct -nPX -o state -j {never}"), "PENDING");
    }
}

#[test]
fn holds_on_split_tasks_keep_their_kind_through_two_imports() {
    for release in releases(&Release::ALL) {
        let site =
            Site::new(Cluster::start(&ClusterSpec::small().nodes(1).real_of(release)), release);
        let (root, alice) = (site.root(), site.root().user(ALICE));
        let array = alice.sbatch(&["-b", "now+1day", "-a", "1-6"], "true");
        run(&alice, &format!("scontrol hold {array}_1"));
        run(&root, &format!("scontrol hold {array}_2"));
        site.follow(GUIDE, "Import");
        run(&alice, &format!("scontrol hold {array}_3"));
        run(&root, &format!("scontrol hold {array}_4"));
        site.follow(GUIDE, "Go back to slurmctld");
        let holds = "squeue -hr -o '%K %r' | grep Held | sort";
        let expected = "1 JobHeldUser\n2 JobHeldAdmin\n3 JobHeldUser\n4 JobHeldAdmin";
        prints(&root, holds, expected);
        site.follow(GUIDE, "Import");
        prints(&root, holds, expected);
        run(&alice, &format!("scontrol release {array}_1; scontrol release {array}_3"));
        prints(&root, holds, "2 JobHeldAdmin\n4 JobHeldAdmin");

        let host = run(&root, r"sed -n 's/^SlurmctldHost=\([^(]*\).*/\1/p' $SLURM_CONF");
        let from_stopped = format!("flurm migrate back --from-stopped {}", host.trim());
        site.host().run("bash", &["-c", &from_stopped]).refused();
        let [_, _, stop, start] = &blocks(GUIDE, "Go back to slurmctld")[..] else { panic!() };
        let (_, set_aside) = stop.split_once("mkdir").unwrap();
        let set_aside = set_aside.replace("flurm-state", "second-state");
        site.run(&format!("systemctl stop flurmctld\n{from_stopped}\nmkdir{set_aside}"), "n1");
        site.run(start, "n1");
        prints(&root, holds, "2 JobHeldAdmin\n4 JobHeldAdmin");
    }
}
