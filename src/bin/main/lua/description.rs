//! `job_desc`: the script's reads and writes of the request. Reads reflect earlier writes.

use flurm_ctld::{
    ASSOCIATION_FIELDS, FieldKind, LuaValue, ScriptCall, ScriptEvent, ScriptLevel, ScriptResult,
    record_write, settable,
};
use flurm_rt_tokio::LuaData;

use super::error::CallError;
use super::pipes::Pipes;
use super::values::{as_number, as_text, field, kind, text};

/// One call and what the script has made of it so far.
pub(super) struct Description {
    pub(super) call: Box<ScriptCall>,
    pub(super) result: ScriptResult,
}

impl Description {
    pub(super) fn new(call: Box<ScriptCall>) -> Self {
        Self { call, result: ScriptResult::default() }
    }

    pub(super) fn get(&mut self, name: &str, pipes: &mut Pipes) -> Result<LuaData, CallError> {
        let desc = &mut self.call.desc;
        let is_changed = |name: &str| self.result.changed.contains_key(name);
        let value = |name: &str| match desc.get(name) {
            Some(LuaValue::Text(text)) => Some(text.clone()),
            _ => None,
        };
        if ASSOCIATION_FIELDS.contains(&name) && (is_changed("account") || is_changed("partition"))
        {
            let Some(LuaValue::Number(uid)) = desc.get("user_id") else { return Ok(LuaData::Nil) };
            let (uid, account, partition) = (*uid as u32, value("account"), value("partition"));
            let found = pipes.query(&ScriptEvent::Association { uid, account, partition })?;
            return Ok(field(found.values().next().and_then(|fields| fields.get(name))));
        }
        // The controller sends the client's address, so only scripts that need its name wait for DNS.
        if name == "alloc_node"
            && let Some(address) = value(name).and_then(|address| address.parse().ok())
            && let Some(host) = flurm_rt_tokio::host_name_of(address)
        {
            let short = host.split('.').next().unwrap_or_default();
            desc.insert(name.to_owned(), LuaValue::Text(short.to_owned()));
        }
        Ok(field(desc.get(name)))
    }

    pub(super) fn set(
        &mut self,
        name: &str,
        given: &LuaData,
        pipes: &mut Pipes,
    ) -> Result<(), CallError> {
        let (value, expected) = match settable(name) {
            None => return pipes.log(ScriptLevel::Error, format!("job_desc.{name} cannot be set")),
            Some(FieldKind::Number) => (as_number(given).map(LuaValue::Number), "a number"),
            Some(FieldKind::Text) => (as_text(given).map(LuaValue::Text), "a string"),
        };
        let value = value.ok_or_else(|| CallError::FieldType {
            name: name.to_owned(),
            expected: expected.to_owned(),
            found: kind(given).to_owned(),
        })?;
        record_write(&mut self.call.desc, &mut self.result.changed, name, value);
        Ok(())
    }

    /// Reads `job_desc.environment`.
    pub(super) fn variable(&self, name: &str) -> LuaData {
        let mut entries = self.call.environment.iter();
        let submitted = || entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
        let value = self.result.environment.get(name).map(String::as_str).or_else(submitted);
        value.map_or(LuaData::Nil, text)
    }

    /// Writes `job_desc.environment`.
    pub(super) fn set_variable(
        &mut self,
        name: String,
        given: &LuaData,
        pipes: &mut Pipes,
    ) -> Result<(), CallError> {
        if self.call.environment.is_empty() {
            let text = format!("{name} is not set: only batch jobs have an environment");
            return pipes.log(ScriptLevel::Info, text);
        }
        let value = as_text(given).ok_or_else(|| CallError::VariableType {
            name: name.clone(),
            found: kind(given).to_owned(),
        })?;
        self.result.environment.insert(name, value);
        Ok(())
    }

    /// Adds a line to the message for the user.
    pub(super) fn tell_user(&mut self, line: &str) {
        match &mut self.result.said {
            Some(earlier) => earlier.extend(["\n", line]),
            message => *message = Some(line.to_owned()),
        }
    }
}
