//! How much job data the voters' disks have room for.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, Fs};

use crate::controller::accounting::STORE_FILE;
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::state::Controller;

const INTERVAL: Duration = Duration::from_secs(1);
/// Job data is in a snapshot, in the next one, and twice in a log that grows as large.
const COPIES: u64 = 4;

/// The bytes of job data that this controller can hold; `None` if its disk cannot be measured.
pub(crate) async fn measure<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let (fs, dir) = (controller.env().fs(), controller.data_dir());
    let log = flurm_raft::log_reserve(fs.capacity(dir).await.ok()?);
    let (available, files) = (fs.available(dir).await.ok()?, fs.list(dir).await.ok()?);
    let own: u64 =
        files.iter().filter(|it| !it.name.starts_with(STORE_FILE)).map(|it| it.len).sum();
    let stored = controller.locked().cluster().data_bytes();
    let in_all = available.saturating_add(own).saturating_sub(2 * log) / COPIES;
    // Space that the log has yet to give back is of no use to a new entry.
    Some(in_all.min(stored + available.saturating_sub(log / 2) / 2))
}

/// The least of `spaces`. While a majority of `voters` remains, that of a disk on which refusing jobs
/// would no longer help does not count.
fn least(mut spaces: Vec<u64>, voters: usize, stored: u64) -> Option<u64> {
    spaces.sort_unstable();
    let spare = spaces.len().saturating_sub(voters / 2 + 1);
    let too_small = spaces.iter().take(spare).take_while(|space| **space <= stored / 2).count();
    spaces.get(too_small).copied()
}

/// Keeps the room up to date. A follower knows only its own, which applies at once if it is elected.
pub(crate) async fn monitor<E: Env>(controller: Controller<E>) {
    while controller.raft().status().stopped.is_none() {
        let mut space = measure(&controller).await;
        if space.is_none() && controller.env().fs().capacity(controller.data_dir()).await.is_err() {
            return;
        }
        if controller.leading().is_some() {
            let voters = controller.raft().status().voters;
            let answers =
                peer_query::query_within(&controller, &voters, &PeerQuery::DiskSpace, INTERVAL)
                    .await;
            let spaces = answers.into_iter().filter_map(|answer| match answer {
                Some(Answer::DiskSpace(bytes)) => Some(bytes),
                _ => None,
            });
            let stored = controller.locked().cluster().data_bytes();
            space = least(spaces.collect(), voters.len(), stored);
        }
        *controller.local().disk_space.lock() = space;
        E::Rt::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::least;

    #[test]
    fn the_smallest_disk_decides_unless_a_majority_can_do_without_a_full_one() {
        assert_eq!(least(vec![900, 100, 500], 3, 90), Some(100));
        assert_eq!(least(vec![900, 0, 500], 3, 0), Some(500));
        assert_eq!(least(vec![900, 0, 10], 3, 90), Some(10));
        assert_eq!(least(vec![900, 0], 3, 90), Some(0));
        assert_eq!(least(Vec::new(), 1, 0), None);
    }
}
