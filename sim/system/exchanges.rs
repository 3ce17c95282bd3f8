//! Records the clients' requests to controllers, and the replies, for the reference model.

use flurm_wire::{Message, frame};

use crate::world;
use crate::world::evidence::Exchange;

/// Records a request of the current process, and returns its index. The periodic listings of root
/// are left out: the history has them in a shorter form.
pub(super) fn begin(bytes: &[u8]) -> Option<usize> {
    let process = world::current()?.process;
    let frame = frame::split(bytes.get(frame::LENGTH_BYTES..)?).ok()?;
    let (release, request) = (frame.header.release, frame.message().ok()?);
    world::with(|w| {
        let (uid, sent) = (w.processes.get(process)?.uid, w.now());
        let is_listing = match &request {
            Message::RequestJobInfo(it) => it.show_flags == 1,
            Message::RequestNodeInfo(it) => it.show_flags == 1,
            _ => false,
        };
        let exchanges = &mut w.history.evidence.exchanges;
        (uid != 0 || !is_listing).then(|| {
            exchanges.push(Exchange { uid, release, sent, request, reply: None });
            exchanges.len() - 1
        })
    })
}

pub(super) fn end(index: usize, reply: &Message) {
    world::with(|w| {
        let now = w.now();
        let exchange = &mut w.history.evidence.exchanges[index];
        exchange.reply = Some((now, reply.clone()));
        if w.trace.lines().next().is_some() {
            w.trace.say(now, "world".into(), describe(exchange));
        }
    });
}

/// A line for the trace, without the fields that are unset.
fn describe(exchange: &Exchange) -> String {
    let unset = format!("{:?}", flurm_wire::records::JobDesc::default());
    let request = format!("{:?}", exchange.request);
    let fields: Vec<&str> =
        request.split(", ").filter(|field| !unset.split(", ").any(|it| it == *field)).collect();
    let job = match &exchange.reply {
        Some((_, Message::ResponseSubmitBatchJob(reply))) => {
            format!(" job={}", reply.step_id.job_id)
        }
        _ => String::new(),
    };
    format!(
        "exchange of user {}: {:?}{job} for {:.900}",
        exchange.uid,
        exchange.outcome(),
        fields.join(", ")
    )
}
