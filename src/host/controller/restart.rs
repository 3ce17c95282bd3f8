//! Applies edited configuration files after a restart of the controllers.
//!
//! An election never changes the configuration, and neither does the restart of one controller
//! among several, whose files may be stale or half distributed. Without an order, files are applied
//! only if every controller that answers has started with those same files since the configuration
//! last changed, and these controllers form a quorum. `flurm conf rollback` is such a change, so
//! it lasts until the controllers have all restarted after it.

use std::sync::OnceLock;
use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};

use crate::controller::error::ReconfigureError;
use crate::controller::members::ReloadCause;
use crate::controller::once::Attempt;
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::reconfigure;
use crate::controller::state::Controller;
use crate::setup::Setup;

/// First and maximum interval between two questions to the other controllers.
const PAUSE: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// The files that this controller started with.
#[derive(Debug)]
pub(crate) struct StartFiles {
    /// `None` if they could not be read.
    digest: Option<u64>,
    /// Serial number of the first configuration that a leader reported after the start. The local
    /// replica cannot tell, because it replays older configurations.
    serial: OnceLock<u64>,
}

impl StartFiles {
    pub(crate) async fn read<E: Env>(setup: &Setup<E>) -> Self {
        let config = setup.cluster_config(&setup.files()).await;
        Self {
            digest: config.ok().map(|config| config.settings.files.digest),
            serial: OnceLock::new(),
        }
    }

    /// Returns the digest, unless the configuration in force, number `serial`, is newer than this
    /// controller's start.
    pub(crate) fn offer(&self, serial: u64) -> Option<u64> {
        self.digest.filter(|_| *self.serial.get_or_init(|| serial) == serial)
    }
}

/// Learns from a leader which configuration was in force when this controller started.
pub(crate) async fn note_start<E: Env>(controller: Controller<E>) {
    let mut watch = controller.raft().watch();
    let mut pause = PAUSE.0;
    while let Some(status) = watch.until(|status| status.leader.is_some()).await {
        let Some(leader) = status.leader.filter(|_| status.stopped.is_none()) else { return };
        let answer = peer_query::query_one(&controller, leader.id, &PeerQuery::FilesInForce).await;
        if let Some(Answer::FilesInForce(files)) = answer {
            controller.start_files().serial.get_or_init(|| files.serial);
            return;
        }
        E::Rt::sleep(pause).await;
        pause = (pause * 2).min(PAUSE.1);
    }
}

/// On a new leader, applies its files once all controllers have restarted with them, and warns
/// while they are not in force.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let mut is_pending = poll(&controller, term).await;
    warn_of_other_files(&controller).await;
    let mut pause = PAUSE.0;
    while is_pending && controller.leading() == Some(term) {
        E::Rt::sleep(pause).await;
        pause = (pause * 2).min(PAUSE.1);
        is_pending = poll(&controller, term).await;
    }
}

/// Applies this controller's files if the others agree. Returns whether they may do so later.
async fn poll<E: Env>(controller: &Controller<E>, term: u64) -> bool {
    let in_force = controller.locked().cluster().settings().files;
    let offer = controller.start_files().offer(in_force.serial);
    let Some(digest) = offer.filter(|digest| *digest != in_force.digest) else { return false };
    let voters = controller.raft().status().voters;
    let answers =
        peer_query::query_each(controller, &voters, &PeerQuery::StartedWith(in_force.serial)).await;
    if !agree(&answers, digest) || controller.leading() != Some(term) {
        return true;
    }
    flurm_base::sometimes!("restarted controllers applied their edited files");
    let cause = ReloadCause::Restart { replaces: in_force.serial, digest };
    let is_known = {
        let replica = controller.locked();
        replica
            .cluster()
            .config_history()
            .iter()
            .any(|it| it.config.settings.files.digest == digest)
    };
    match reconfigure::configure(&Attempt::unkeyed(controller), cause).await {
        Ok(()) if is_known => tracing::warn!(
            "applied the configuration that the controllers restarted with; it was in force \
             before, so this may undo a rollback: see `flurm conf history`"
        ),
        Ok(()) => tracing::info!("applied the configuration that the controllers restarted with"),
        // Restarts of the followers can take the quorum away briefly, without ending the term.
        Err(error @ (ReconfigureError::LeadershipLost | ReconfigureError::Busy)) => {
            tracing::info!("the configuration after a restart is not applied yet: {error}");
            return true;
        }
        Err(text) => tracing::error!("could not apply the configuration after a restart: {text}"),
    }
    false
}

/// Whether a quorum of the voters started with the files `digest`, and no voter says otherwise.
fn agree(answers: &[Option<Answer>], digest: u64) -> bool {
    let given = || answers.iter().flatten();
    answers.len() < 2 * given().count()
        && given().all(|answer| *answer == Answer::StartedWith(Some(digest)))
}

async fn warn_of_other_files<E: Env>(controller: &Controller<E>) {
    let setup = controller.setup();
    let digest = match setup.read_again().await {
        Ok(read) => setup.cluster_config(&read).await.map(|config| config.settings.files.digest),
        Err(text) => Err(text),
    };
    let in_force = controller.locked().cluster().settings().files;
    match digest {
        // State of an older format has no digest.
        Ok(digest) if digest == in_force.digest || in_force.serial == 0 => {}
        Ok(_) => {
            flurm_base::sometimes!("a leader's files differed from the configuration in force");
            tracing::warn!(
                "this controller's files differ from the configuration in force; \
                 `scontrol reconfigure` applies them"
            );
        }
        Err(text) => tracing::warn!("this controller's configuration files are unusable: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_need_a_quorum_and_no_dissent() {
        let with = |digest| Some(Answer::StartedWith(digest));
        assert!(agree(&[with(Some(7))], 7));
        assert!(agree(&[with(Some(7)), with(Some(7)), None], 7));
        assert!(!agree(&[with(Some(7)), None, None], 7));
        assert!(!agree(&[with(Some(7)), None], 7));
        assert!(!agree(&[with(Some(7)), with(Some(7)), with(Some(8))], 7));
        assert!(!agree(&[with(Some(7)), with(Some(7)), with(None)], 7));
    }

    #[test]
    fn a_later_configuration_withdraws_the_offer() {
        let files = StartFiles { digest: Some(7), serial: OnceLock::new() };
        assert_eq!((files.offer(3), files.offer(3), files.offer(4)), (Some(7), Some(7), None));
    }
}
