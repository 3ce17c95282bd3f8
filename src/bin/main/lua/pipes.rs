//! The connection to the controller: requests arrive on stdin and events leave on the original
//! stdout. The script's own output is redirected to stderr, which is shared with the controller.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};

use flurm_base::codec;
use flurm_ctld::{Fields, ScriptCall, ScriptEvent, ScriptLevel, ToScript};

use super::error::CallError;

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
    pub(super) fn next_call(&mut self) -> Result<Option<Box<ScriptCall>>, CallError> {
        match self.receive()? {
            None => Ok(None),
            Some(ToScript::Call(call)) => Ok(Some(call)),
            Some(ToScript::Table(_)) => Err(CallError::UnrequestedTable),
        }
    }

    /// Sends an event that the controller answers with a table.
    pub(super) fn query(
        &mut self,
        event: &ScriptEvent,
    ) -> Result<BTreeMap<String, Fields>, CallError> {
        self.send(event)?;
        match self.receive()? {
            Some(ToScript::Table(table)) => Ok(table),
            _ => Err(CallError::TableMissing),
        }
    }

    /// Writes to the controller's log.
    pub(super) fn log(&mut self, level: ScriptLevel, text: String) -> Result<(), CallError> {
        self.send(&ScriptEvent::Log(level, text))
    }

    pub(super) fn send(&mut self, event: &ScriptEvent) -> Result<(), CallError> {
        self.send_frame(&codec::encode(event))
    }

    pub(super) fn send_frame(&mut self, bytes: &[u8]) -> Result<(), CallError> {
        let frame = [&(bytes.len() as u64).to_le_bytes()[..], bytes].concat();
        self.events.write_all(&frame).map_err(CallError::from)
    }

    fn receive(&mut self) -> Result<Option<ToScript>, CallError> {
        self.receive_frame()?
            .map(|bytes| codec::decode(&bytes).map_err(CallError::Undecodable))
            .transpose()
    }

    /// Waits for a message; `None` once the controller has closed the pipe.
    pub(super) fn receive_frame(&mut self) -> Result<Option<Vec<u8>>, CallError> {
        let mut length = [0; 8];
        match self.requests.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            outcome => outcome?,
        }
        let length = usize::try_from(u64::from_le_bytes(length)).unwrap_or(usize::MAX);
        if length > REQUEST_BYTES_MAX {
            return Err(CallError::TooLarge);
        }
        let mut bytes = vec![0; length];
        self.requests.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }
}
