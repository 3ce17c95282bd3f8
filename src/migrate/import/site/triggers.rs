//! Triggers. They get new IDs, in their former order.

use flurm_ctld::Identity;
use flurm_model::Import;
use flurm_wire::Message;
use flurm_wire::messages::{Trigger, Triggers};

use super::request;
use crate::import::Findings;
use crate::import::findings::Loss;
use crate::slurm_state::{TriggerState, TriggerStateRecord};

const PENDING: u8 = 0;
/// The event has occurred, and the program has not run yet.
const PULLED: u8 = 1;
/// `TRIGGER_FLAG_PERM` of slurm.h.
const PERMANENT: u16 = 1;

pub(super) fn import(import: &mut Import, state: &TriggerState, findings: &mut Findings) {
    for saved in &state.triggers {
        let subject = format!("trigger {}", saved.trig_id);
        if saved.state == PULLED {
            let cause = "its event has occurred, but its program will not run for it";
            findings.lost(subject.as_str(), cause);
        }
        // slurmctld adds a new pending record when a permanent trigger's program runs.
        let stays = saved.state == PENDING || saved.state == PULLED && saved.flags & PERMANENT != 0;
        if stays && let Err(cause) = set(import, saved) {
            findings.lost(subject, cause);
        }
    }
}

fn set(import: &mut Import, saved: &TriggerStateRecord) -> Result<(), Loss> {
    let trigger = Trigger {
        flags: saved.flags,
        res_type: saved.res_type,
        res_id: saved.res_id.clone(),
        trig_type: saved.trig_type,
        offset: u16::try_from(saved.trig_time.0)
            .map_err(|_| Loss::Damaged("its offset is invalid"))?,
        program: saved.program.clone(),
        ..Trigger::default()
    };
    let message = Message::RequestTriggerSet(Triggers { triggers: vec![trigger] });
    let owner = Identity { uid: saved.user_id, gid: saved.group_id };
    let command = request::command(import, owner, &message)?;
    Ok(import.apply(&command).map(drop)?)
}
