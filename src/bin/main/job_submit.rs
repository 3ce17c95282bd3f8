//! Hosts `job_submit.lua` and provides Slurm's Lua API to it.
//!
//! Requests arrive on stdin and responses leave on the original stdout. The script's own output is
//! redirected to stderr, which is shared with the controller.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::time::SystemTime;

use flurm_base::codec;
use flurm_bin::logging::escaped;
use flurm_ctld::{
    FieldKind, Fields, FromScript, LuaValue, ScriptCall, ScriptResult, ScriptTable, ToScript,
    settable,
};
use flurm_wire::Errno;
use mlua::{Function, Lua, Table, Value};

/// Memory limit of the script, in bytes.
const MEMORY_MAX: usize = 256 << 20;
/// Maximum request size in bytes, large enough for the table of all jobs.
const REQUEST_BYTES_MAX: usize = 1 << 30;
/// Integers below this are exact in an `f64`.
const WHOLE_MAX: f64 = (1_u64 << 53) as f64;
/// Functions that the script must define.
const FUNCTIONS: [&str; 2] = ["slurm_job_submit", "slurm_job_modify"];

/// Constants of the `slurm` table other than error codes (slurm.h).
const NUMBERS: [(&str, f64); 39] = [
    ("ALLOC_SID_ADMIN_HOLD", 1.0),
    ("ALLOC_SID_USER_HOLD", 2.0),
    ("INFINITE", 0xffff_ffff_u32 as f64),
    ("INFINITE64", u64::MAX as f64),
    ("NO_VAL8", 0xfe as f64),
    ("NO_VAL16", 0xfffe as f64),
    ("NO_VAL", 0xffff_fffe_u32 as f64),
    ("NO_VAL64", (u64::MAX - 1) as f64),
    ("MEM_PER_CPU", (1_u64 << 63) as f64),
    ("NICE_OFFSET", (1_u64 << 31) as f64),
    ("JOB_SHARED_NONE", 0.0),
    ("JOB_SHARED_OK", 1.0),
    ("JOB_SHARED_USER", 2.0),
    ("JOB_SHARED_MCS", 3.0),
    ("SHARED_FORCE", 0x8000 as f64),
    ("MAIL_JOB_BEGIN", (1_u64 << 0) as f64),
    ("MAIL_JOB_END", (1_u64 << 1) as f64),
    ("MAIL_JOB_FAIL", (1_u64 << 2) as f64),
    ("MAIL_JOB_REQUEUE", (1_u64 << 3) as f64),
    ("MAIL_JOB_TIME100", (1_u64 << 4) as f64),
    ("MAIL_JOB_TIME90", (1_u64 << 5) as f64),
    ("MAIL_JOB_TIME80", (1_u64 << 6) as f64),
    ("MAIL_JOB_TIME50", (1_u64 << 7) as f64),
    ("MAIL_JOB_STAGE_OUT", (1_u64 << 8) as f64),
    ("MAIL_ARRAY_TASKS", (1_u64 << 9) as f64),
    ("MAIL_INVALID_DEPEND", (1_u64 << 10) as f64),
    ("KILL_INV_DEP", (1_u64 << 0) as f64),
    ("NO_KILL_INV_DEP", (1_u64 << 1) as f64),
    ("GRES_ENFORCE_BIND", (1_u64 << 4) as f64),
    ("SPREAD_JOB", (1_u64 << 8) as f64),
    ("USE_MIN_NODES", (1_u64 << 9) as f64),
    ("GRES_DISABLE_BIND", (1_u64 << 19) as f64),
    ("GRES_ONE_TASK_PER_SHARING", (1_u64 << 38) as f64),
    ("GRES_MULT_TASKS_PER_SHARING", (1_u64 << 39) as f64),
    ("GRES_ALLOW_TASK_SHARING", (1_u64 << 40) as f64),
    ("STEPMGR_ENABLED", (1_u64 << 41) as f64),
    ("SUCCESS", 0.0),
    ("ERROR", -1.0),
    ("FAILURE", -1.0),
];

/// Serves requests until EOF.
///
/// # Errors
/// An I/O or protocol error on the pipes.
pub(crate) fn serve(file: &Path, prelude: &'static str) -> io::Result<()> {
    let pipes = Rc::new(RefCell::new(Pipes::take_over()?));
    let mut script = None;
    loop {
        let request = pipes.borrow_mut().receive()?;
        let Some(request) = request else { return Ok(()) };
        let ToScript::Call(call) = request else {
            return Err(io::Error::other("received an unrequested table"));
        };
        let result = match Script::current(&mut script, file, prelude, &pipes) {
            Ok(script) => script.evaluate(*call),
            Err(text) => {
                eprintln!("lua: error: {text}");
                ScriptResult { errno: Errno::SLURM_ERROR.0, said: Some(text), ..Default::default() }
            }
        };
        pipes.borrow_mut().send(&FromScript::Done(result))?;
    }
}

/// The original stdin and stdout.
struct Pipes {
    requests: File,
    responses: File,
}

impl Pipes {
    fn take_over() -> io::Result<Self> {
        let requests = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdin(), 3)?;
        let responses = rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdout(), 3)?;
        rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;
        rustix::stdio::dup2_stdout(rustix::stdio::stderr())?;
        Ok(Self { requests: requests.into(), responses: responses.into() })
    }

    fn receive(&mut self) -> io::Result<Option<ToScript>> {
        let mut length = [0; 8];
        match self.requests.read_exact(&mut length) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
            outcome => outcome?,
        }
        let length = usize::try_from(u64::from_le_bytes(length)).unwrap_or(usize::MAX);
        if length > REQUEST_BYTES_MAX {
            return Err(io::Error::other("request too large"));
        }
        let mut bytes = vec![0; length];
        self.requests.read_exact(&mut bytes)?;
        codec::decode(&bytes).map(Some).map_err(io::Error::other)
    }

    fn send(&mut self, answer: &FromScript) -> io::Result<()> {
        let bytes = codec::encode(answer);
        self.responses.write_all(&(bytes.len() as u64).to_le_bytes())?;
        self.responses.write_all(&bytes)
    }

    /// Asks the controller for a table.
    fn table(&mut self, table: ScriptTable) -> mlua::Result<BTreeMap<String, Fields>> {
        self.send(&FromScript::Wants(table)).map_err(mlua::Error::external)?;
        match self.receive().map_err(mlua::Error::external)? {
            Some(ToScript::Table(table)) => Ok(table),
            _ => Err(mlua::Error::runtime("the controller has not sent the table")),
        }
    }
}

/// State of the current call, shared with the callbacks that the script uses.
#[derive(Default)]
struct CallState {
    desc: Fields,
    environment: BTreeMap<String, String>,
    qos: BTreeMap<String, u32>,
    result: ScriptResult,
}

/// A loaded script.
struct Script {
    lua: Lua,
    state: Rc<RefCell<CallState>>,
    modified: Option<SystemTime>,
}

impl Script {
    /// Returns the script, reloading it if its mtime changed. Keeps the previous version if loading
    /// fails.
    fn current<'a>(
        slot: &'a mut Option<Self>,
        file: &Path,
        prelude: &'static str,
        pipes: &Rc<RefCell<Pipes>>,
    ) -> Result<&'a Self, String> {
        let modified = std::fs::metadata(file).and_then(|found| found.modified()).ok();
        if slot.as_ref().is_none_or(|script| script.modified != modified) {
            match Self::load(file, prelude, pipes) {
                Ok(loaded) => {
                    let (lua, state) = loaded;
                    *slot = Some(Self { lua, state, modified });
                }
                Err(error) => {
                    let text = format!("{}: {error}", file.display());
                    match slot.as_mut() {
                        None => return Err(text),
                        Some(script) => {
                            eprintln!("lua: error: {text}: keeping the previous script");
                            script.modified = modified;
                        }
                    }
                }
            }
        }
        slot.as_ref().ok_or_else(|| "no script is loaded".to_owned())
    }

    fn load(
        file: &Path,
        prelude: &str,
        pipes: &Rc<RefCell<Pipes>>,
    ) -> mlua::Result<(Lua, Rc<RefCell<CallState>>)> {
        let lua = Lua::new();
        lua.set_memory_limit(MEMORY_MAX)?;
        let state = Rc::new(RefCell::new(CallState::default()));
        lua.load(prelude).exec()?;
        let slurm: Table = lua.globals().get("slurm")?;
        register_api(&lua, &slurm, &state, pipes)?;
        let returned: Value = lua.load(file).eval()?;
        if number(&returned).is_some_and(|code| code != 0.0) {
            return Err(mlua::Error::runtime(format!("the script returned {returned:?}")));
        }
        for name in FUNCTIONS {
            let found: Value = lua.globals().get(name)?;
            if !found.is_function() {
                return Err(mlua::Error::runtime(format!("the script has no function {name}")));
            }
        }
        Ok((lua, state))
    }

    /// Calls the submit or modify function. As in Slurm, a Lua error accepts the job with the
    /// changes made so far.
    fn evaluate(&self, call: ScriptCall) -> ScriptResult {
        let name = if call.job.is_some() { FUNCTIONS[1] } else { FUNCTIONS[0] };
        match self.call(name, call) {
            Ok(code) => {
                let code = code.unwrap_or_else(|| {
                    eprintln!("lua: info: {name} returned no number");
                    0.0
                });
                let mut result = std::mem::take(&mut self.state.borrow_mut().result);
                // -1 becomes `SLURM_ERROR`.
                result.errno = code as i64 as u32;
                result
            }
            Err(error) => {
                eprintln!("lua: error: {name}: {}", escaped(&error.to_string()));
                std::mem::take(&mut self.state.borrow_mut().result)
            }
        }
    }

    fn call(&self, name: &str, call: ScriptCall) -> mlua::Result<Option<f64>> {
        let lua = &self.lua;
        let slurm: Table = lua.globals().get("slurm")?;
        slurm.set("CLUSTER_NAME", call.cluster)?;
        let partitions = lua.create_table()?;
        for (name, fields) in &call.partitions {
            partitions.set(name.as_str(), table(lua, fields)?)?;
        }
        let pairs = call.environment.iter().filter_map(|entry| entry.split_once('='));
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        *self.state.borrow_mut() = CallState {
            desc: call.desc,
            environment,
            qos: call.qos,
            result: ScriptResult::default(),
        };
        let function: Function = lua.globals().get(name)?;
        let desc = description(lua, &self.state)?;
        let returned: Value = match &call.job {
            None => function.call((desc, partitions, call.uid))?,
            Some(job) => function.call((desc, table(lua, job)?, partitions, call.uid))?,
        };
        Ok(number(&returned))
    }
}

fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        Value::String(text) => text.to_string_lossy().trim().parse().ok(),
        _ => None,
    }
}

/// Converts to a Lua integer if possible, so that it prints without a fraction.
fn lua_number(number: f64) -> Value {
    let whole = number as i64;
    match number.fract() == 0.0 && number.abs() < WHOLE_MAX {
        true => Value::Integer(whole),
        false => Value::Number(number),
    }
}

fn value(lua: &Lua, field: &LuaValue) -> mlua::Result<Value> {
    Ok(match field {
        LuaValue::Nothing => Value::Nil,
        LuaValue::Truth(truth) => Value::Boolean(*truth),
        LuaValue::Number(number) => lua_number(*number),
        LuaValue::Text(text) => Value::String(lua.create_string(text)?),
        LuaValue::List(first, texts) => {
            let list = lua.create_table()?;
            for (at, text) in (i64::from(*first)..).zip(texts) {
                list.set(at, text.as_str())?;
            }
            Value::Table(list)
        }
    })
}

fn table(lua: &Lua, fields: &Fields) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    for (name, field) in fields {
        table.set(name.as_str(), value(lua, field)?)?;
    }
    Ok(table)
}

/// Builds `job_desc`. Reads reflect the script's earlier writes.
fn description(lua: &Lua, state: &Rc<RefCell<CallState>>) -> mlua::Result<Table> {
    let reads = state.clone();
    let environment = variables(lua, state)?;
    let read = lua.create_function(move |lua, (_, name): (Table, String)| {
        if name == "environment" {
            return Ok(Value::Table(environment.clone()));
        }
        let state = reads.borrow();
        state.desc.get(&name).map_or(Ok(Value::Nil), |field| value(lua, field))
    })?;
    let writes = state.clone();
    let write = lua.create_function(move |_, (_, name, given): (Table, String, Value)| {
        let Some(kind) = settable(&name) else {
            eprintln!("lua: error: job_desc.{} cannot be set", escaped(&name));
            return Ok(());
        };
        let field = match (kind, &given) {
            (FieldKind::Number, given) => number(given).map(LuaValue::Number),
            (FieldKind::Text, Value::String(text)) => Some(LuaValue::Text(text.to_string_lossy())),
            (FieldKind::Text, given) => {
                number(given).map(|number| LuaValue::Text(number.to_string()))
            }
        };
        let Some(field) = field else {
            let wanted = if kind == FieldKind::Text { "text" } else { "a number" };
            let text = format!("job_desc.{name} is {wanted}, not {}", given.type_name());
            return Err(mlua::Error::runtime(text));
        };
        let mut state = writes.borrow_mut();
        let shown =
            if field == LuaValue::Text(String::new()) { LuaValue::Nothing } else { field.clone() };
        state.desc.insert(name.clone(), shown);
        state.result.changed.insert(name, field);
        Ok(())
    })?;
    proxy_table(lua, read, write)
}

/// `job_desc.environment`: variables of a batch job.
fn variables(lua: &Lua, state: &Rc<RefCell<CallState>>) -> mlua::Result<Table> {
    let (reads, writes) = (state.clone(), state.clone());
    let read = lua.create_function(move |_, (_, name): (Table, String)| {
        Ok(reads.borrow().environment.get(&name).cloned())
    })?;
    let write = lua.create_function(move |_, (_, name, given): (Table, String, String)| {
        let mut state = writes.borrow_mut();
        if state.environment.is_empty() {
            eprintln!("lua: info: only batch jobs have an environment");
            return Ok(());
        }
        state.environment.insert(name.clone(), given.clone());
        state.result.environment.insert(name, given);
        Ok(())
    })?;
    proxy_table(lua, read, write)
}

/// Builds a proxy table whose reads and writes call these functions.
fn proxy_table(lua: &Lua, read: Function, write: Function) -> mlua::Result<Table> {
    let (table, guard) = (lua.create_table()?, lua.create_table()?);
    guard.set("__index", read)?;
    guard.set("__newindex", write)?;
    table.set_metatable(Some(guard))?;
    Ok(table)
}

/// Populates the `slurm` table.
fn register_api(
    lua: &Lua,
    slurm: &Table,
    state: &Rc<RefCell<CallState>>,
    pipes: &Rc<RefCell<Pipes>>,
) -> mlua::Result<()> {
    for (number, name) in Errno::ALL {
        slurm.set(*name, *number)?;
    }
    for (name, number) in NUMBERS {
        slurm.set(name, lua_number(number))?;
    }
    let for_messages = state.clone();
    let user_msg = lua.create_function(move |_, text: String| {
        let said = &mut for_messages.borrow_mut().result.said;
        *said = Some(match said.take() {
            Some(earlier) => format!("{earlier}\n{text}"),
            None => text,
        });
        Ok(())
    })?;
    slurm.set("user_msg", user_msg)?;
    lua.load("function slurm.log_user(...) slurm.user_msg(string.format(...)) end").exec()?;
    let minutes = lua.create_function(|_, text: String| {
        let seconds = flurm_conf::value::time(&text);
        Ok(match seconds {
            None => u64::from(flurm_wire::NO_VAL),
            Some(flurm_conf::value::NO_LIMIT) => u64::from(flurm_wire::INFINITE),
            Some(seconds) => seconds.div_ceil(60),
        })
    })?;
    slurm.set("time_str2mins", minutes)?;
    let for_qos = state.clone();
    let priority =
        lua.create_function(move |_, name: String| Ok(for_qos.borrow().qos.get(&name).copied()))?;
    slurm.set("get_qos_priority", priority)?;
    let pipes = pipes.clone();
    let listed = lua.create_function(move |lua, (_, name): (Table, String)| {
        let wanted = match name.as_str() {
            "jobs" => ScriptTable::Jobs,
            "reservations" => ScriptTable::Reservations,
            _ => return Ok(Value::Nil),
        };
        let found = lua.create_table()?;
        for (name, fields) in pipes.borrow_mut().table(wanted)? {
            found.set(name, table(lua, &fields)?)?;
        }
        Ok(Value::Table(found))
    })?;
    let guard = lua.create_table()?;
    guard.set("__index", listed)?;
    slurm.set_metatable(Some(guard))
}
