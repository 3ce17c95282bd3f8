//! Opens a step's I/O connection to srun while its step daemon is still starting.
//!
//! srun waits 10 ms for further connections before it reads from the first (`_handle_io_init_msg` in
//! Slurm's `step_io.c`). Connecting early overlaps that wait with the step daemon's startup.

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_node::step::StepOrder;
use flurm_rt::{Addr, AsyncRuntime, Env, Handed, Net};
use flurm_wire::Release;
use flurm_wire::io_channel::Introduction;
use flurm_wire::records::Signature;
use tokio::io::AsyncWriteExt;

/// Timeout of [`connect`].
static SRUN_CONNECT_TIMEOUT: Knob<Duration> = Knob::new(
    "host.step_hub.greeting_max",
    Duration::from_secs(1),
    Duration::from_millis(1),
    Duration::from_secs(5),
);

/// Connects and sends the I/O init message. On `None` the step daemon connects by itself and reports
/// any error.
pub(crate) async fn connect<E: Env>(env: &E, order: &StepOrder) -> Option<Handed> {
    let addr = order.io_addr().filter(|_| <E::Net as Net>::HANDS_OVER)?;
    let [stdout_objs, stderr_objs] = order.stream_counts();
    let release = Release::from_version(order.release).unwrap_or(Release::NEWEST);
    let (node_id, io_key) = (order.node_id, Signature(order.io_key.clone()));
    let bytes = Introduction { release, node_id, stdout_objs, stderr_objs, io_key }.to_bytes();
    let connecting = async {
        let mut stream = env.net().connect(&Addr::Ip(addr)).await.ok()?;
        stream.write_all(&bytes).await.ok()?;
        <E::Net as Net>::hand(stream)
    };
    E::Rt::timeout(SRUN_CONNECT_TIMEOUT.get(), connecting).await.ok()?
}
