//! The test environment in real time, over loopback TCP.

use std::io;
use std::net::SocketAddr;

use flurm_rt::{Addr, Listener, Net, Peer};
use openraft_rt_tokio::TokioRuntime;

use crate::world::TestEnv;

pub(crate) type World = TestEnv<TokioRuntime, TestNet>;

#[derive(Default)]
pub(crate) struct TestNet;

pub(crate) struct TestListener(tokio::net::TcpListener);

fn only_ip(addr: &Addr) -> io::Result<SocketAddr> {
    match addr {
        Addr::Ip(addr) => Ok(*addr),
        Addr::Local(_) => Err(io::ErrorKind::Unsupported.into()),
    }
}

impl Net for TestNet {
    type Stream = tokio::net::TcpStream;
    type Listener = TestListener;

    async fn listen(&self, addr: &Addr) -> io::Result<TestListener> {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(only_ip(addr)?)?;
        Ok(TestListener(socket.listen(64)?))
    }

    async fn connect(&self, addr: &Addr) -> io::Result<tokio::net::TcpStream> {
        let stream = tokio::net::TcpStream::connect(only_ip(addr)?).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    async fn resolve(&self, _host: &str, _port: u16) -> io::Result<Vec<SocketAddr>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn hung_up(_stream: &tokio::net::TcpStream) -> bool {
        false
    }
}

impl Listener for TestListener {
    type Stream = tokio::net::TcpStream;

    async fn accept(&mut self) -> io::Result<(tokio::net::TcpStream, Peer)> {
        let (stream, addr) = self.0.accept().await?;
        stream.set_nodelay(true)?;
        Ok((stream, Peer { addr: Addr::Ip(addr), credential: None }))
    }

    fn local_addr(&self) -> io::Result<Addr> {
        self.0.local_addr().map(Addr::Ip)
    }
}
