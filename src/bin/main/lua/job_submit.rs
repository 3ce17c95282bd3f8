//! Serves job_submit/lua requests: the native operations behind `job_submit.lua`.
//!
//! A process loads the script once. A changed script may need another Lua version, so the
//! controller starts a new process for it.

use std::collections::BTreeMap;
use std::time::SystemTime;

use flurm_base::BoxError;
use flurm_ctld::{Fields, FromScript, ScriptEvent, ScriptLevel, ScriptResult, ScriptTable};
use flurm_rt_tokio::LuaData;
use flurm_wire::Errno;

use super::description::Description;
use super::error::CallError;
use super::pipes::Pipes;
use super::values::{as_text, field, fields, record, sequence, text};
use super::{Engine, slurm};

/// Serves requests until the controller closes the pipe, or reports why the script does not load.
///
/// # Errors
/// An I/O or protocol error on the pipes.
pub(crate) fn serve(file: &str) -> Result<(), CallError> {
    let mut pipes = Pipes::take_over()?;
    let Some(call) = pipes.next_call()? else { return Ok(()) };
    let (modified, desc) = (modified(file), Description::new(call));
    let mut server = Server { file, modified, pipes, desc, jobs: BTreeMap::new() };
    let ran = Engine::for_script(file).map_err(BoxError::from).and_then(|engine| {
        server.pipes.log(ScriptLevel::Info, format!("loading {file} in {engine}"))?;
        Ok(engine
            .run(include_str!("job_submit.lua"), &mut |request| Ok(server.perform(request)?))?)
    });
    ran.or_else(|error| server.pipes.send(&ScriptEvent::LoadFailed(error.to_string())))
}

fn modified(file: &str) -> Option<SystemTime> {
    std::fs::metadata(file).and_then(|found| found.modified()).ok()
}

struct Server<'a> {
    file: &'a str,
    /// The file's modification time when it was last looked at.
    modified: Option<SystemTime>,
    pipes: Pipes,
    desc: Description,
    /// `slurm.jobs` as last fetched. Kept out of Lua, whose memory is limited.
    jobs: BTreeMap<String, Fields>,
}

impl Server<'_> {
    fn perform(&mut self, request: &[LuaData]) -> Result<LuaData, CallError> {
        let (operation, arguments) = slurm::operation(request)?;
        let name = || arguments.first().and_then(as_text).unwrap_or_default();
        let (desc, pipes) = (&mut self.desc, &mut self.pipes);
        match (operation, arguments) {
            ("file", []) => return Ok(text(self.file)),
            ("cluster", []) => return Ok(text(&desc.call.cluster)),
            ("arguments", []) => return Ok(self.arguments()),
            ("next", []) => return self.next().map(LuaData::Boolean),
            ("get", [_]) => return desc.get(&name(), pipes),
            ("set", [_, value]) => desc.set(&name(), value, pipes)?,
            ("get_variable", [_]) => return Ok(desc.variable(&name())),
            ("set_variable", [_, value]) => desc.set_variable(name(), value, pipes)?,
            ("user_msg", [_]) => desc.tell_user(&name()),
            ("get_qos_priority", [_]) => match desc.call.qos.get(&name().to_lowercase()) {
                Some(priority) => return Ok(LuaData::Number((*priority).into())),
                None => pipes.log(ScriptLevel::Error, format!("there is no QOS {}", name()))?,
            },
            ("reservations", []) => return Ok(records(&self.fetch(ScriptTable::Reservations)?)),
            ("job_ids", []) => {
                self.jobs = self.fetch(ScriptTable::Jobs)?;
                return Ok(sequence(1, self.jobs.keys().map(|id| text(id))));
            }
            ("job_field", [_, key]) => {
                let job = self.jobs.get(&name());
                return Ok(field(job.zip(as_text(key)).and_then(|(job, key)| job.get(&key))));
            }
            ("returned", [code]) => self.returned(code)?,
            ("failed", [_]) => self.failed(name())?,
            _ => return slurm::perform(operation, arguments, &mut |at, text| pipes.log(at, text)),
        }
        Ok(LuaData::Nil)
    }

    /// The arguments of the script's function, other than `job_desc`.
    fn arguments(&self) -> LuaData {
        let call = &self.desc.call;
        record([
            ("job", call.job.as_ref().map_or(LuaData::Nil, fields)),
            ("partitions", records(&call.partitions)),
            ("uid", LuaData::Number(call.uid.into())),
        ])
    }

    fn fetch(&mut self, table: ScriptTable) -> Result<BTreeMap<String, Fields>, CallError> {
        self.pipes.query(&ScriptEvent::Call(FromScript::Wants(table)))
    }

    /// Waits for the next call. Returns false if there will be none.
    fn next(&mut self) -> Result<bool, CallError> {
        while let Some(call) = self.pipes.next_call()? {
            let modified = modified(self.file);
            if std::mem::replace(&mut self.modified, modified) == modified {
                self.desc = Description::new(call);
                return Ok(true);
            }
            self.pipes.send(&ScriptEvent::FileChanged)?;
        }
        Ok(false)
    }

    /// Ends the call. As in Slurm, a result that is not a number accepts the request.
    fn returned(&mut self, code: &LuaData) -> Result<(), CallError> {
        let mut result = std::mem::take(&mut self.desc.result);
        match code {
            // -1 becomes `SLURM_ERROR`.
            LuaData::Number(code) => result.errno = *code as i64 as u32,
            _ => {
                let text = format!("{} returned no number", self.function());
                self.pipes.log(ScriptLevel::Info, text)?;
            }
        }
        self.pipes.send(&ScriptEvent::Call(FromScript::Done(result)))
    }

    /// Ends a call that raised an error. The user sees the error instead of earlier messages.
    fn failed(&mut self, error: String) -> Result<(), CallError> {
        self.pipes.log(ScriptLevel::Error, format!("{} failed: {error}", self.function()))?;
        let errno = Errno::ESLURM_LUA_FUNC_FAILED_RUNTIME_ERROR.0;
        let result = ScriptResult { errno, said: Some(error), ..ScriptResult::default() };
        self.pipes.send(&ScriptEvent::Call(FromScript::Done(result)))
    }

    fn function(&self) -> &'static str {
        if self.desc.call.job.is_some() { "slurm_job_modify" } else { "slurm_job_submit" }
    }
}

fn records(all: &BTreeMap<String, Fields>) -> LuaData {
    record(all.iter().map(|(name, one)| (name.as_str(), fields(one))))
}
