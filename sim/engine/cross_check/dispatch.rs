//! Dispatches to madsim or turmoil, whichever runs this thread's world.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::Either;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Kernel;
use crate::engine::Engine;
use crate::engine::madsim::Madsim;
use crate::engine::turmoil::Turmoil;
use crate::world::{MachineId, Nanos, TaskFuture};

/// A cross-check engine.
enum Which {
    Madsim,
    Turmoil,
}

fn chosen() -> Which {
    match Engine::running() {
        Engine::Madsim => Which::Madsim,
        Engine::Turmoil => Which::Turmoil,
        Engine::Own => unreachable!("our own engine has no external kernel"),
    }
}

/// The [`Kernel`] of the running cross-check engine.
#[derive(Debug)]
pub struct ExternalKernel;

/// A byte stream of either engine.
pub trait Bytes: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Bytes for S {}

impl Kernel for ExternalKernel {
    type Sleep = Either<<Madsim as Kernel>::Sleep, <Turmoil as Kernel>::Sleep>;
    type Stream = Box<dyn Bytes>;
    type Socket = Either<<Madsim as Kernel>::Socket, <Turmoil as Kernel>::Socket>;

    fn spawn(machine: MachineId, task: TaskFuture) {
        match chosen() {
            Which::Madsim => Madsim::spawn(machine, task),
            Which::Turmoil => Turmoil::spawn(machine, task),
        }
    }

    fn discard(machine: MachineId, task: TaskFuture) {
        match chosen() {
            Which::Madsim => Madsim::discard(machine, task),
            Which::Turmoil => Turmoil::discard(machine, task),
        }
    }

    fn sleep(span: Duration) -> Self::Sleep {
        match chosen() {
            Which::Madsim => Either::Left(Madsim::sleep(span)),
            Which::Turmoil => Either::Right(Turmoil::sleep(span)),
        }
    }

    fn now() -> Nanos {
        match chosen() {
            Which::Madsim => Madsim::now(),
            Which::Turmoil => Turmoil::now(),
        }
    }

    async fn listen(machine: MachineId, port: u16) -> io::Result<(Self::Socket, SocketAddr)> {
        Ok(match chosen() {
            Which::Madsim => {
                let (socket, addr) = Madsim::listen(machine, port).await?;
                (Either::Left(socket), addr)
            }
            Which::Turmoil => {
                let (socket, addr) = Turmoil::listen(machine, port).await?;
                (Either::Right(socket), addr)
            }
        })
    }

    async fn accept(socket: &mut Self::Socket) -> io::Result<(Self::Stream, SocketAddr)> {
        Ok(match socket {
            Either::Left(socket) => {
                let (stream, addr) = Madsim::accept(socket).await?;
                (Box::new(stream), addr)
            }
            Either::Right(socket) => {
                let (stream, addr) = Turmoil::accept(socket).await?;
                (Box::new(stream), addr)
            }
        })
    }

    async fn connect(machine: MachineId, addr: SocketAddr) -> io::Result<Self::Stream> {
        Ok(match chosen() {
            Which::Madsim => Box::new(Madsim::connect(machine, addr).await?),
            Which::Turmoil => Box::new(Turmoil::connect(machine, addr).await?),
        })
    }
}
