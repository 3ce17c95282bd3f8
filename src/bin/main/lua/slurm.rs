//! The constants and native operations behind `slurm.lua`.

use flurm_ctld::ScriptLevel;
use flurm_rt_tokio::LuaData;
use flurm_wire::Errno;

use super::documents;
use super::error::CallError;
use super::values::{as_text, record};

/// Constants of the `slurm` table other than error codes (slurm.h).
const NUMBERS: &[(&str, f64)] = &[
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
    // Slurm's spelling of the previous name.
    ("MAIL_JOB_TIME890", (1_u64 << 5) as f64),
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
    ("SPREAD_SEGMENTS", (1_u64 << 43) as f64),
    ("CONSOLIDATE_SEGMENTS", (1_u64 << 44) as f64),
    ("EXPEDITED_REQUEUE", (1_u64 << 45) as f64),
    ("SLURM_ERROR", -1.0),
    ("SUCCESS", 0.0),
    ("ERROR", -1.0),
    ("FAILURE", -1.0),
];

/// Splits the arguments of the native function into the operation's name and its arguments.
pub(super) fn operation(request: &[LuaData]) -> Result<(&str, &[LuaData]), CallError> {
    match request {
        [LuaData::Text(name), arguments @ ..] => Ok((str::from_utf8(name)?, arguments)),
        _ => Err(CallError::Unnamed),
    }
}

/// Performs an operation that every kind of script has.
pub(super) fn perform(
    name: &str,
    arguments: &[LuaData],
    log: &mut dyn FnMut(ScriptLevel, String) -> Result<(), CallError>,
) -> Result<LuaData, CallError> {
    let mut log =
        |level, text| log(level, as_text(text).unwrap_or_default()).map(|()| LuaData::Nil);
    match (name, arguments) {
        ("constants", []) => {
            let errors = Errno::ALL.iter().map(|(number, name)| (*name, f64::from(*number)));
            let all = errors.chain(NUMBERS.iter().copied());
            Ok(record(all.map(|(name, number)| (name, LuaData::Number(number)))))
        }
        ("error", [text]) => log(ScriptLevel::Error, text),
        ("log", [LuaData::Number(level), text]) => match *level as i64 {
            ..0 => Ok(LuaData::Nil),
            0 => log(ScriptLevel::Info, text),
            1 | 2 => log(ScriptLevel::Debug, text),
            3.. => log(ScriptLevel::Trace, text),
        },
        ("time_str2mins", [text]) => Ok(LuaData::Number(minutes(as_text(text).as_deref()))),
        ("from_json", [text]) => Ok(documents::from_json(text)?),
        ("to_json", [value]) => Ok(documents::to_json(value)?),
        ("from_yaml", [text]) => Ok(documents::from_yaml(text)?),
        ("to_yaml", [value]) => Ok(documents::to_yaml(value)?),
        _ => Err(CallError::InvalidArguments(name.to_owned())),
    }
}

/// Parses a time. As in Slurm, `INFINITE` and `NO_VAL` are returned as signed numbers.
fn minutes(text: Option<&str>) -> f64 {
    match text.and_then(flurm_conf::value::time) {
        None => flurm_wire::NO_VAL.cast_signed().into(),
        Some(flurm_conf::value::NO_LIMIT) => flurm_wire::INFINITE.cast_signed().into(),
        Some(seconds) => seconds.div_ceil(60) as f64,
    }
}
