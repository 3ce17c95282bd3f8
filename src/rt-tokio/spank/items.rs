//! `spank_get_item`.
#![expect(unsafe_code, reason = "exports a function to C and writes through its pointers")]

use std::ffi::{c_int, c_void};

use flurm_rt::{PluginContext, RemoteStep};

use crate::spank::state::{self, Phase, State, code};
use crate::spank::strings::leak_text;

/// `enum spank_item`.
mod item {
    pub(super) const JOB_UID: i32 = 0;
    pub(super) const JOB_GID: i32 = 1;
    pub(super) const JOB_ID: i32 = 2;
    pub(super) const JOB_STEPID: i32 = 3;
    pub(super) const JOB_NNODES: i32 = 4;
    pub(super) const JOB_NODEID: i32 = 5;
    pub(super) const JOB_LOCAL_TASK_COUNT: i32 = 6;
    pub(super) const JOB_TOTAL_TASK_COUNT: i32 = 7;
    pub(super) const JOB_NCPUS: i32 = 8;
    pub(super) const JOB_ARGV: i32 = 9;
    pub(super) const JOB_ENV: i32 = 10;
    pub(super) const TASK_ID: i32 = 11;
    pub(super) const TASK_GLOBAL_ID: i32 = 12;
    pub(super) const TASK_EXIT_STATUS: i32 = 13;
    pub(super) const TASK_PID: i32 = 14;
    pub(super) const JOB_PID_TO_GLOBAL_ID: i32 = 15;
    pub(super) const JOB_PID_TO_LOCAL_ID: i32 = 16;
    pub(super) const JOB_LOCAL_TO_GLOBAL_ID: i32 = 17;
    pub(super) const JOB_GLOBAL_TO_LOCAL_ID: i32 = 18;
    pub(super) const JOB_SUPPLEMENTARY_GIDS: i32 = 19;
    pub(super) const SLURM_VERSION: i32 = 20;
    pub(super) const SLURM_VERSION_MAJOR: i32 = 21;
    pub(super) const SLURM_VERSION_MINOR: i32 = 22;
    pub(super) const SLURM_VERSION_MICRO: i32 = 23;
    pub(super) const STEP_CPUS_PER_TASK: i32 = 24;
    pub(super) const JOB_ALLOC_CORES: i32 = 25;
    pub(super) const JOB_ALLOC_MEM: i32 = 26;
    pub(super) const STEP_ALLOC_CORES: i32 = 27;
    pub(super) const STEP_ALLOC_MEM: i32 = 28;
    pub(super) const SLURM_RESTART_COUNT: i32 = 29;
    pub(super) const JOB_ARRAY_ID: i32 = 30;
    pub(super) const JOB_ARRAY_TASK_ID: i32 = 31;
}

/// A result, by the C type that receives it.
enum Value {
    Short(u16),
    Int(u32),
    Long(u64),
    Pointer(*const c_void),
}

/// The results of an item: one for each pointer that the plugin passes.
type Values = (Value, Option<Value>);

fn text(text: &str) -> Value {
    Value::Pointer(leak_text(text).as_ptr().cast())
}

fn count(count: usize) -> Value {
    Value::Int(u32::try_from(count).unwrap_or(u32::MAX))
}

fn look_up(state: &State, which: c_int, key: u32) -> Result<Values, c_int> {
    // A plugin sees the release that it was compiled for.
    let [_, major, minor, micro] = state.current.map_or(0, |plugin| plugin.version).to_be_bytes();
    let value = match (which, &state.context) {
        (item::SLURM_VERSION, _) => text(&format!("{major}.{minor:02}.{micro}")),
        (item::SLURM_VERSION_MAJOR, _) => text(&major.to_string()),
        (item::SLURM_VERSION_MINOR, _) => text(&format!("{minor:02}")),
        (item::SLURM_VERSION_MICRO, _) => text(&micro.to_string()),
        (_, Some(PluginContext::Remote(step))) => return of_step(state, step, which, key),
        (item::JOB_UID, Some(PluginContext::JobScript { uid, .. })) => Value::Int(*uid),
        (item::JOB_GID, Some(PluginContext::JobScript { gid, .. })) => Value::Int(*gid),
        (item::JOB_ID, Some(PluginContext::JobScript { job, .. })) => Value::Int(*job),
        _ => return Err(code::NOT_AVAIL),
    };
    Ok((value, None))
}

fn of_step(state: &State, step: &RemoteStep, which: c_int, key: u32) -> Result<Values, c_int> {
    let (items, user) = (&step.items, &step.user);
    let task = || state.task.ok_or(code::NOT_TASK);
    let process = || state.tasks.get(&task()?).ok_or(code::NOT_TASK);
    let global =
        |local: usize| items.tasks.get(local).copied().map(Value::Int).ok_or(code::NOEXIST);
    let by_pid = || match state.phase {
        Phase::TaskPostFork | Phase::TaskExit | Phase::Exit => {
            let found = state.tasks.iter().find(|(_, (pid, _))| *pid == key);
            found.map(|(local, _)| *local).ok_or(code::NOEXIST)
        }
        _ => Err(code::NOT_EXECD),
    };
    let value = match which {
        item::JOB_ARGV => {
            let argv = Value::Pointer(state.argv.as_ptr().cast());
            return Ok((Value::Int(state.argv.count().cast_unsigned()), Some(argv)));
        }
        item::JOB_SUPPLEMENTARY_GIDS => {
            return Ok((
                Value::Pointer(user.groups.as_ptr().cast()),
                Some(count(user.groups.len())),
            ));
        }
        item::JOB_UID => Value::Int(user.uid),
        item::JOB_GID => Value::Int(user.gid),
        item::JOB_ID => Value::Int(items.job),
        item::JOB_STEPID => Value::Int(items.step),
        item::JOB_NNODES => Value::Int(items.nodes),
        item::JOB_NODEID => Value::Int(items.node_id),
        item::JOB_LOCAL_TASK_COUNT => count(items.tasks.len()),
        item::JOB_TOTAL_TASK_COUNT => Value::Int(items.total_tasks),
        item::JOB_NCPUS => Value::Short(items.cpus),
        item::JOB_ENV => Value::Pointer(state.environment.as_ptr().cast()),
        item::TASK_ID => count(task()?),
        item::TASK_GLOBAL_ID => global(task()?)?,
        item::TASK_EXIT_STATUS => Value::Int(process()?.1.ok_or(code::NOT_TASK)?),
        item::TASK_PID => Value::Int(process()?.0),
        item::JOB_PID_TO_GLOBAL_ID => global(by_pid()?)?,
        item::JOB_PID_TO_LOCAL_ID => count(by_pid()?),
        item::JOB_LOCAL_TO_GLOBAL_ID => global(key as usize)?,
        item::JOB_GLOBAL_TO_LOCAL_ID if key < items.total_tasks => {
            count(items.tasks.iter().position(|task| *task == key).ok_or(code::NOEXIST)?)
        }
        item::STEP_CPUS_PER_TASK => Value::Int(items.cpus_per_task),
        item::JOB_ALLOC_CORES => text(&items.job_cores),
        item::JOB_ALLOC_MEM => Value::Long(items.job_memory_mb),
        item::STEP_ALLOC_CORES => text(&items.step_cores),
        item::STEP_ALLOC_MEM => Value::Long(items.step_memory_mb),
        item::SLURM_RESTART_COUNT => Value::Int(items.restart_count),
        item::JOB_ARRAY_ID => Value::Int(items.array_job),
        item::JOB_ARRAY_TASK_ID => Value::Int(items.array_task),
        _ => return Err(code::BAD_ARG),
    };
    Ok((value, None))
}

/// # Safety
/// `place` is null or points to the C type of `value`.
unsafe fn store(place: *mut c_void, value: &Value) -> Result<(), c_int> {
    if place.is_null() {
        return Err(code::BAD_ARG);
    }
    // SAFETY: guaranteed by the caller.
    unsafe {
        match *value {
            Value::Short(value) => place.cast::<u16>().write_unaligned(value),
            Value::Int(value) => place.cast::<u32>().write_unaligned(value),
            Value::Long(value) => place.cast::<u64>().write_unaligned(value),
            Value::Pointer(value) => place.cast::<*const c_void>().write_unaligned(value),
        }
    }
    Ok(())
}

/// Takes the PID or task ID to translate, if the item has one, and then the pointers for the results.
///
/// # Safety
/// The arguments have the types that spank.h lists for the item.
#[unsafe(no_mangle)]
unsafe extern "C" fn spank_get_item(
    handle: *mut c_void,
    which: c_int,
    mut arguments: ...
) -> c_int {
    let translates = (item::JOB_PID_TO_GLOBAL_ID..=item::JOB_GLOBAL_TO_LOCAL_ID).contains(&which);
    // SAFETY: guaranteed by the caller.
    let key = if translates { unsafe { arguments.next_arg::<u32>() } } else { 0 };
    let mut pointer = |is_passed| match is_passed {
        // SAFETY: guaranteed by the caller.
        true => unsafe { arguments.next_arg::<*mut c_void>() },
        false => std::ptr::null_mut(),
    };
    let first = pointer((0..=item::JOB_ARRAY_TASK_ID).contains(&which));
    let second = pointer(matches!(which, item::JOB_ARGV | item::JOB_SUPPLEMENTARY_GIDS));
    // SAFETY: guaranteed by the caller.
    state::with(handle, |state| unsafe {
        let (value, other) = look_up(state, which, key).inspect_err(|errno| {
            // Plugins that ignore the error get Slurm's value for "no task".
            let is_id = translates || which == item::TASK_ID;
            if state.step().is_ok() && (is_id || *errno == code::NOT_TASK) {
                let _ = store(first, &Value::Int(if is_id { u32::MAX } else { 0 }));
            }
        })?;
        store(first, &value)?;
        other.map_or(Ok(()), |other| store(second, &other))
    })
}
