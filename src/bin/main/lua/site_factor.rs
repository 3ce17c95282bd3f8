//! Serves site_factor/lua: the native operations behind `site_factor.lua`.
//!
//! The script's text comes from the controller, because the file may differ from the one in force.

use std::time::{Duration, Instant};

use flurm_base::{Time, codec};
use flurm_ctld::{FactorBatch, FactorEvent, FactorScript, ScriptLevel};
use flurm_rt_tokio::LuaData;

use super::error::CallError;
use super::pipes::Pipes;
use super::values::{as_text, fields, kind, record, text};
use super::{Engine, slurm};

/// The largest magnitude of a factor, as for `scontrol update SiteFactor`.
const FACTOR_MAX: f64 = 2_147_483_645.0;
/// After this time the rest of a batch is left out, so that new jobs need not wait for it.
const BATCH_TIME: Duration = Duration::from_millis(250);

/// Serves batches until the controller closes the pipe, or reports why the script has stopped.
///
/// # Errors
/// An I/O or protocol error on the pipes.
pub(crate) fn serve() -> Result<(), CallError> {
    let mut pipes = Pipes::take_over()?;
    let Some(bytes) = pipes.receive_frame()? else { return Ok(()) };
    let script: FactorScript = codec::decode(&bytes).map_err(CallError::Undecodable)?;
    let chosen = Engine::for_text(&script.text);
    let mut server = Server { script, pipes, batch: FactorBatch::default(), began: Instant::now() };
    let ran = chosen.and_then(|(engine, code)| {
        server.script.text = code;
        engine.run(include_str!("site_factor.lua"), &mut |request| Ok(server.perform(request)?))
    });
    ran.or_else(|error| server.send(&FactorEvent::Stopped(error.to_string())))
}

struct Server {
    script: FactorScript,
    pipes: Pipes,
    /// The jobs that are left, in reverse order.
    batch: FactorBatch,
    /// When the batch arrived.
    began: Instant,
}

impl Server {
    fn perform(&mut self, request: &[LuaData]) -> Result<LuaData, CallError> {
        match slurm::operation(request)? {
            ("script", []) => {
                return Ok(record([
                    ("text", text(&self.script.text)),
                    ("parameters", text(&self.script.parameters)),
                    ("cluster", text(&self.script.cluster)),
                    ("now", seconds(self.script.now)),
                ]));
            }
            ("next", []) => return self.next(),
            ("returned", [value]) => {
                self.send(&FactorEvent::Returned(
                    factor(value).map_err(|error| error.to_string()),
                ))?;
            }
            ("failed", [cause]) => {
                self.send(&FactorEvent::Returned(Err(as_text(cause).unwrap_or_default())))?;
            }
            ("get_qos_priority", [name]) => {
                let name = as_text(name).unwrap_or_default().to_lowercase();
                let priority = self.batch.qos.get(&name);
                return Ok(priority.map_or(LuaData::Nil, |found| LuaData::Number((*found).into())));
            }
            (name, arguments) => {
                let mut log = |level: ScriptLevel, text| self.send(&FactorEvent::Log(level, text));
                return slurm::perform(name, arguments, &mut log);
            }
        }
        Ok(LuaData::Nil)
    }

    /// Waits for the next job. Returns `nil` if there will be none.
    fn next(&mut self) -> Result<LuaData, CallError> {
        if self.began.elapsed() > BATCH_TIME {
            self.batch.jobs.clear();
        }
        loop {
            if let Some((_, job)) = self.batch.jobs.pop() {
                return Ok(record([("job", fields(&job)), ("now", seconds(self.batch.now))]));
            }
            self.send(&FactorEvent::Ready)?;
            let Some(bytes) = self.pipes.receive_frame()? else { return Ok(LuaData::Nil) };
            self.batch = codec::decode(&bytes).map_err(CallError::Undecodable)?;
            self.batch.jobs.reverse();
            self.began = Instant::now();
        }
    }

    fn send(&mut self, event: &FactorEvent) -> Result<(), CallError> {
        self.pipes.send_frame(&codec::encode(event))
    }
}

fn seconds(time: Time) -> LuaData {
    LuaData::Number(time.secs() as f64)
}

/// A result of the script that is no factor.
#[derive(Debug, thiserror::Error)]
#[error(
    "slurm_site_factor returned {0}; expected nil or an integer from -{FACTOR_MAX} to {FACTOR_MAX}"
)]
struct InvalidFactor(&'static str);

/// Validates the script's result.
fn factor(value: &LuaData) -> Result<Option<i32>, InvalidFactor> {
    let found = match value {
        LuaData::Nil => return Ok(None),
        LuaData::Number(number) if number.abs() > FACTOR_MAX => "a number that is too large",
        LuaData::Number(number) if number.fract() == 0.0 => return Ok(Some(*number as i32)),
        LuaData::Number(_) => "a number that is not whole",
        other => kind(other),
    };
    Err(InvalidFactor(found))
}
