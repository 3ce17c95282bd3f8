//! Whether users gain under `bf_learned_times` by submitting short dummies before their long jobs.

use flurm_base::Span;
use flurm_sched::RecordedJob;

use crate::site::{Mode, Site};

/// The users are divided into this many groups, which cheat in turn.
const GROUPS: u32 = 4;
/// Jobs above this run time get dummies, which are submitted half as long before them.
const LONG: Span = Span::secs(600);

pub(crate) fn report(site: &Site, jobs: &[RecordedJob]) {
    println!(
        "\n| Dummies before each long job | Wait of those jobs, relative to honest use |\n|---|---|"
    );
    let honest = site.replay(Mode::Learned, jobs, &mut |_| {});
    for (name, count, is_serial) in
        [("3 with one CPU", 3, true), ("1 of its size", 1, false), ("3 of its size", 3, false)]
    {
        let mut waits = [0, 0];
        for group in 0..GROUPS {
            let cheats = |job: &&RecordedJob| job.spec.uid % GROUPS == group && job.ran > LONG;
            let mut gamed = jobs.to_vec();
            for job in jobs.iter().filter(cheats) {
                let arrived = job.arrived - Span(LONG.0 / 2);
                let mut dummy = RecordedJob { arrived, ran: Span::secs(1), ..job.clone() };
                if is_serial {
                    (dummy.spec.size.cpus_min, dummy.spec.size.tasks) = (1, Some(1));
                }
                gamed.extend(std::iter::repeat_n(dummy, count));
            }
            let served = site.replay(Mode::Learned, &gamed, &mut |_| {});
            for (sum, served) in waits.iter_mut().zip([&served, &honest]) {
                let own = jobs.iter().zip(served).filter(|(job, _)| cheats(job));
                let ran = own.filter_map(|(_, served)| *served);
                *sum += ran.map(|job| job.started.since(job.arrived).as_secs()).sum::<u64>();
            }
        }
        println!("| {name} | {:.2} |", waits[0] as f64 / waits[1].max(1) as f64);
    }
}
