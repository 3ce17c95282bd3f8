//! A connection to the accounting daemon, as slurmctld 22.05 opens it.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use flurm_tests::{Cluster, munge, ports};
use flurm_wire::dbd::RegisterController;
use flurm_wire::hash::{HashKind, hash_block};
use flurm_wire::persist::{self, PersistInit, persist_types};
use flurm_wire::{AuthBlock, DbdMessage, Header, Message, Release, frame, header, names};

const RELEASE: Release = Release::V22_05;

pub(crate) struct Connection {
    stream: TcpStream,
    /// The controller's port, on which nothing listens.
    port: ports::Held,
}

impl Connection {
    /// Connects as root on behalf of the cluster `name`.
    pub(crate) fn open(cluster: &Cluster, name: &str) -> Self {
        let port = ports::hold(ports::CONTROLLERS, 1);
        let init = Message::RequestPersistInit(PersistInit {
            version: RELEASE.version(),
            cluster_name: Some(name.to_owned()),
            persist_type: persist_types::DBD,
            port: port.first,
        });
        let (msg_type, body) = (init.msg_type(), init.to_bytes(RELEASE));
        let credential = Some(sign(cluster, &hash_block(HashKind::K12, &body, msg_type)));
        let flags = header::flags::GLOBAL_AUTH_KEY | header::flags::DBD_CONNECTION;
        let header = Header::new(RELEASE, msg_type).with_flags(flags);
        let frame = frame::build(header, Some(&AuthBlock::Munge { credential }), &body);
        let stream = TcpStream::connect(("127.0.0.1", cluster.accounting_port()));
        let mut connection = Self { stream: stream.expect("connect to the daemon"), port };
        connection.stream.set_nodelay(true).expect("set TCP_NODELAY");
        let length = connection.send(&frame);
        assert_accepted(&connection.receive(length));
        connection
    }

    /// Registers as the cluster's controller; slurmdbd commits only a controller's records.
    pub(crate) fn register(mut self) -> Self {
        let request =
            RegisterController { dimensions: 1, port: self.port.first, ..Default::default() };
        assert_accepted(&self.call(&DbdMessage::DbdRegisterCtld(request)));
        self
    }

    pub(crate) fn call(&mut self, request: &DbdMessage) -> DbdMessage {
        let length = self.send(&persist::build_message(request, RELEASE));
        self.receive(length)
    }

    /// Returns the number of jobs in the reply, which is discarded without decoding.
    pub(crate) fn count_jobs(&mut self, request: &DbdMessage) -> u32 {
        let length = self.send(&persist::build_message(request, RELEASE));
        let mut reply = (&self.stream).take(length as u64);
        let (mut msg_type, mut count) = ([0; 2], [0; 4]);
        reply.read_exact(&mut msg_type).and(reply.read_exact(&mut count)).expect("read a reply");
        assert_eq!(u16::from_be_bytes(msg_type), names::DBD_GOT_JOBS);
        io::copy(&mut reply, &mut io::sink()).expect("read a reply");
        assert_eq!(reply.limit(), 0, "the reply is complete");
        u32::from_be_bytes(count)
    }

    /// Returns the length of the reply.
    fn send(&mut self, bytes: &[u8]) -> usize {
        let mut length = [0; frame::LENGTH_BYTES];
        self.stream.write_all(bytes).expect("send a request");
        self.stream.read_exact(&mut length).expect("read a reply");
        u32::from_be_bytes(length) as usize
    }

    fn receive(&mut self, length: usize) -> DbdMessage {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes).expect("read a reply");
        persist::split(&bytes).expect("a reply").message(RELEASE).expect("a valid reply")
    }
}

/// Panics unless `reply` reports success.
pub(crate) fn assert_accepted(reply: &DbdMessage) {
    match reply {
        DbdMessage::PersistRc(reply) if reply.rc == 0 => {}
        DbdMessage::DbdIdRc(reply) if reply.return_code == 0 => {}
        other => panic!("refused: {other:?}"),
    }
}

fn sign(cluster: &Cluster, payload: &[u8]) -> String {
    let mut command = Command::new("munge");
    command.arg("-S").arg(munge::socket(&cluster.folder.join("munge")));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("munge");
    child.stdin.take().expect("a pipe").write_all(payload).expect("write the payload");
    let output = child.wait_with_output().expect("munge ends");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
