//! The connection to the controller: requests arrive on stdin and events leave on the original
//! stdout. The script's own output is redirected to stderr, which is shared with the controller.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};

use flurm_base::codec;
use flurm_ctld::{Fields, ScriptCall, ScriptEvent, ScriptLevel, ToScript};

/// Maximum request size in bytes, large enough for the table of all jobs.
const REQUEST_BYTES_MAX: usize = 1 << 30;

/// The original stdin and stdout.
pub(super) struct Pipes {
    requests: File,
    events: File,
}

impl Pipes {
    pub(super) fn take_over() -> io::Result<Self> {
        let requests = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdin(), 3)?;
        let events = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdout(), 3)?;
        rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
        rustix::stdio::dup2_stdout(rustix::stdio::stderr())?;
        Ok(Self { requests: requests.into(), events: events.into() })
    }

    /// Waits for a call; `None` once the controller has closed the pipe.
    pub(super) fn next_call(&mut self) -> Result<Option<Box<ScriptCall>>, String> {
        match self.receive()? {
            None => Ok(None),
            Some(ToScript::Call(call)) => Ok(Some(call)),
            Some(ToScript::Table(_)) => Err("received an unrequested table".into()),
        }
    }

    /// Sends an event that the controller answers with a table.
    pub(super) fn query(
        &mut self,
        event: &ScriptEvent,
    ) -> Result<BTreeMap<String, Fields>, String> {
        self.send(event)?;
        match self.receive()? {
            Some(ToScript::Table(table)) => Ok(table),
            _ => Err("the controller has not sent the table".into()),
        }
    }

    /// Writes to the controller's log.
    pub(super) fn log(&mut self, level: ScriptLevel, text: String) -> Result<(), String> {
        self.send(&ScriptEvent::Log(level, text))
    }

    pub(super) fn send(&mut self, event: &ScriptEvent) -> Result<(), String> {
        self.send_frame(&codec::encode(event))
    }

    pub(super) fn send_frame(&mut self, bytes: &[u8]) -> Result<(), String> {
        let frame = [&(bytes.len() as u64).to_le_bytes()[..], bytes].concat();
        self.events.write_all(&frame).map_err(|error| error.to_string())
    }

    fn receive(&mut self) -> Result<Option<ToScript>, String> {
        self.receive_frame()?.map(|bytes| codec::decode(&bytes)).transpose()
    }

    /// Waits for a message; `None` once the controller has closed the pipe.
    pub(super) fn receive_frame(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut length = [0; 8];
        match self.requests.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            outcome => outcome.map_err(|error| error.to_string())?,
        }
        let length = usize::try_from(u64::from_le_bytes(length)).unwrap_or(usize::MAX);
        if length > REQUEST_BYTES_MAX {
            return Err("request too large".into());
        }
        let mut bytes = vec![0; length];
        self.requests.read_exact(&mut bytes).map_err(|error| error.to_string())?;
        Ok(Some(bytes))
    }
}
