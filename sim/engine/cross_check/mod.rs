//! Code shared by the cross-check engines, madsim and turmoil, which run the same simulated
//! machines on independent executors, timers and networks. Each implements [`Kernel`].
//!
//! Built only with `--cfg madsim`.

mod dispatch;
mod groups;
mod net;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::world::{MachineId, Nanos, TaskFuture};

pub use dispatch::ExternalKernel;
pub use groups::GroupLauncher;
pub(super) use groups::{clear, first_panic, spawn};
pub use net::{ExternalListener, ExternalNet, ExternalStream};

/// Task, timer and TCP primitives of an external runtime.
pub trait Kernel: std::fmt::Debug + Send + Sync + 'static {
    /// A timer future.
    type Sleep: Future<Output = ()> + Send + 'static;
    /// A connected stream.
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;
    /// A listening socket.
    type Socket: Send + 'static;

    /// Runs a task on a machine.
    fn spawn(machine: MachineId, task: TaskFuture);
    /// Drops a task of a killed process, where its runtime allows sockets to be dropped.
    fn discard(_machine: MachineId, task: TaskFuture) {
        drop(task);
    }
    /// Sleeps.
    fn sleep(span: Duration) -> Self::Sleep;
    /// Virtual time.
    fn now() -> Nanos;
    /// Listens on a port of this machine.
    fn listen(
        machine: MachineId,
        port: u16,
    ) -> impl Future<Output = io::Result<(Self::Socket, SocketAddr)>> + Send;
    /// Accepts.
    fn accept(
        socket: &mut Self::Socket,
    ) -> impl Future<Output = io::Result<(Self::Stream, SocketAddr)>> + Send;
    /// Connects.
    fn connect(
        machine: MachineId,
        addr: SocketAddr,
    ) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}
