//! Rewrites a node's messages for Slurm's daemons, which do not validate what a node sends.

use flurm_base::{AttemptId, JobId};
use flurm_wire::header::Returned;
use flurm_wire::messages::{JobAcct, ReturnCode, StepComplete};
use flurm_wire::{Message, Release, StepId};

use super::Controller;
use super::attempt::is_counted;

/// An element of a usage array that was not measured (`INFINITE64`).
const UNKNOWN: u64 = u64::MAX;

/// Returns `message` as slurmctld needs it; `None` if it must not be sent to slurmctld.
///
/// Only message types whose handlers were checked for the fields that they dereference are listed.
pub fn adapt_report(controller: &Controller, message: &Message) -> Option<Message> {
    let release = controller.slurmctld()?;
    let mut message = message.clone();
    match &mut message {
        Message::MessageNodeRegistrationStatus(registration) => {
            registration.step_id.iter_mut().for_each(hide_counted_attempt);
            // The GRES records have one layout in all releases, after their version.
            let version = registration.gres_info.0.first_chunk_mut::<2>()?;
            *version = release.version().to_be_bytes();
        }
        Message::RequestCompleteBatchScript(end) => {
            hide_counted_attempt(&mut end.step_id.0);
            end.jobacct = end.jobacct.take().and_then(|usage| fit_usage(controller, usage));
        }
        Message::RequestStepComplete(end) => adapt_step_complete(controller, end),
        Message::MessageEpilogComplete(end) => hide_counted_attempt(&mut end.job.0),
        Message::RequestCompleteProlog(end) => hide_counted_attempt(&mut end.job.0),
        Message::RequestCancelJobStep(kill) => hide_counted_attempt(&mut kill.step_id),
        Message::RequestJobRequeue(requeue) => hide_counted_attempt(&mut requeue.job.0),
        Message::RequestJobAllocationInfo(ask) => hide_counted_attempt(&mut ask.job.0),
        Message::RequestUpdateNode(_)
        | Message::RequestNodeInfoSingle(_)
        | Message::RequestConfig(_) => {}
        Message::RequestNodeAliasAddrs(_) if release >= Release::V23_11 => {}
        _ => return None,
    }
    Some(message)
}

/// Adapts a step's completion for slurmctld or slurmstepd.
pub fn adapt_step_complete(controller: &Controller, end: &mut StepComplete) {
    if controller.slurmctld().is_some() {
        hide_counted_attempt(&mut end.step_id);
    }
    end.jobacct = end.jobacct.take().and_then(|usage| fit_usage(controller, usage));
}

/// Prepares another node's reply for the list in a forwarded request's reply, by dropping the text
/// of an error. Slurm unpacks such an entry without the text, and crashes when it packs it again.
pub fn adapt_returned(mut entry: Returned) -> Returned {
    if let Message::ResponseSlurmRcMsg(reply) = &entry.message {
        entry.message = Message::ResponseSlurmRc(ReturnCode { return_code: reply.return_code });
    }
    entry
}

/// slurmctld looks a job up by its SLUID if there is one.
fn hide_counted_attempt(id: &mut StepId) {
    if is_counted(JobId(id.job_id), AttemptId(id.sluid)) {
        id.sluid = 0;
    }
}

/// Gives every array of `usage` one element for each of the controller's TRES; `None` if those are
/// unknown. Slurm indexes the arrays by its own TRES count, whatever their length.
pub fn fit_usage(controller: &Controller, mut usage: JobAcct) -> Option<JobAcct> {
    let ids = controller.tres_ids()?;
    let list = controller.tres_list().unwrap_or_default();
    let own_id = |id: u32| {
        let name = list.iter().find(|tres| tres.id == id).and_then(|tres| tres.name.as_deref());
        flurm_model::GPU_USAGE_TRES.into_iter().find(|it| Some(it.1) == name).map(|it| it.0)
    };
    let position = |id: u32| usage.tres_ids.iter().position(|own| *own == id);
    let sources: Vec<_> =
        ids.iter().map(|id| position(*id).or_else(|| position(own_id(*id)?))).collect();
    for array in [
        &mut usage.tres_usage_in_max,
        &mut usage.tres_usage_in_max_nodeid,
        &mut usage.tres_usage_in_max_taskid,
        &mut usage.tres_usage_in_min,
        &mut usage.tres_usage_in_min_nodeid,
        &mut usage.tres_usage_in_min_taskid,
        &mut usage.tres_usage_in_tot,
        &mut usage.tres_usage_out_max,
        &mut usage.tres_usage_out_max_nodeid,
        &mut usage.tres_usage_out_max_taskid,
        &mut usage.tres_usage_out_min,
        &mut usage.tres_usage_out_min_nodeid,
        &mut usage.tres_usage_out_min_taskid,
        &mut usage.tres_usage_out_tot,
    ] {
        let value = |at: &Option<usize>| at.and_then(|at| array.get(at).copied());
        *array = sources.iter().map(|at| value(at).unwrap_or(UNKNOWN)).collect();
    }
    Some(JobAcct { tres_ids: ids, tres_list: None, ..usage })
}

#[cfg(test)]
mod tests {
    use flurm_wire::messages::NodeInfoSingleRequest;
    use flurm_wire::records::{NodeRegistration, TresRecord};

    use super::*;
    use crate::launch::NodeGres;
    use crate::trial::counted_attempt;

    fn slurmctld() -> Controller {
        Controller::of_slurm(Release::V22_05)
    }

    #[test]
    fn usage_arrays_have_the_length_of_the_controllers_tres() {
        let usage =
            JobAcct { tres_ids: vec![1, 2], tres_usage_in_max: vec![5, 6], ..JobAcct::default() };
        assert_eq!(fit_usage(&slurmctld(), usage.clone()), None);
        let list = [1, 2, 1001].map(|id| TresRecord { id, ..TresRecord::default() });
        let fitted = fit_usage(&slurmctld().with_tres(&list), usage).unwrap();
        assert_eq!(fitted.tres_usage_in_max, [5, 6, UNKNOWN]);
        assert_eq!(fitted.tres_usage_out_tot, [UNKNOWN; 3]);
    }

    #[test]
    fn a_registration_has_gres_data_and_no_invented_sluid() {
        let step = StepId::step(7, 0);
        let adapted = |gres_info| {
            let step_id = vec![step.with_sluid(counted_attempt(JobId(7), 2).0)];
            let sent = NodeRegistration { step_id, gres_info, ..NodeRegistration::default() };
            adapt_report(&slurmctld(), &Message::MessageNodeRegistrationStatus(Box::new(sent)))
        };
        let Some(Message::MessageNodeRegistrationStatus(sent)) =
            adapted(NodeGres::default().registration())
        else {
            panic!("the registration is not sent");
        };
        assert_eq!((sent.step_id, sent.gres_info.0), (vec![step], vec![0x26, 0, 0, 0]));
        assert_eq!(adapted(flurm_wire::Mem::default()), None);
    }

    #[test]
    fn the_query_before_a_drain_is_sent() {
        let query = NodeInfoSingleRequest { node_name: Some("n1".to_owned()), show_flags: 0 };
        let query = Message::RequestNodeInfoSingle(query);
        assert_eq!(adapt_report(&slurmctld(), &query), Some(query));
    }

    #[test]
    fn unlisted_messages_are_not_sent() {
        assert_eq!(adapt_report(&slurmctld(), &Message::RequestReconfigure), None);
    }
}
