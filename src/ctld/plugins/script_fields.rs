//! The job description fields that job_submit/lua reads and writes, under Slurm's names
//! (`_get_job_req_field`, `_set_job_req_field`).

use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL, NO_VAL16, NO_VAL64, Text, UnixTime};

use crate::job::submit::{MEM_PER_CPU, NICE_OFFSET};
use crate::plugins::script_value::{Fields, LuaValue, ToLua, copy_fields, put};

/// Marks a count of specialized cores as one of threads (slurm.h, `CORE_SPEC_THREAD`).
const CORE_SPEC_THREAD: u16 = 0x8000;

/// The type of a writable field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A string; the empty string clears the field.
    Text,
    /// A number.
    Number,
}

/// A field of a description that scripts can set.
trait Slot {
    fn put(&mut self, value: &LuaValue);
}

impl Slot for Option<Text> {
    fn put(&mut self, value: &LuaValue) {
        let text = match value {
            LuaValue::Text(text) => text.clone(),
            LuaValue::Number(number) => number.to_string(),
            _ => String::new(),
        };
        *self = (!text.is_empty()).then(|| Text::from(text.as_str()));
    }
}

macro_rules! number_slots {
    ($($number:ty)*) => {
        $(impl Slot for $number {
            fn put(&mut self, value: &LuaValue) {
                let LuaValue::Number(number) = *value else { return };
                *self = if number == NO_VAL64 as f64 || number == f64::from(NO_VAL) {
                    // Scripts clear fields of any width with either constant.
                    <$number>::MAX - 1
                } else if number < 0.0 {
                    // As in C, so that -1 is `INFINITE`.
                    number as i64 as $number
                } else {
                    number as $number
                };
            }
        })*
    };
}

number_slots!(u16 u32 u64);

impl Slot for UnixTime {
    fn put(&mut self, value: &LuaValue) {
        if let LuaValue::Number(number) = value {
            self.0 = *number as i64;
        }
    }
}

/// Declares the fields that scripts read and set under their wire names.
macro_rules! plain_fields {
    (texts: $($text:ident)*; numbers: $($number:ident)*) => {
        fn plain_kind(name: &str) -> Option<FieldKind> {
            match name {
                $(stringify!($text))|* => Some(FieldKind::Text),
                $(stringify!($number))|* => Some(FieldKind::Number),
                _ => None,
            }
        }

        fn set_plain(desc: &mut JobDesc, name: &str, value: &LuaValue) {
            match name {
                $(stringify!($text) => desc.$text.put(value),)*
                $(stringify!($number) => desc.$number.put(value),)*
                _ => {}
            }
        }

        fn read_plain(desc: &JobDesc, fields: &mut Fields) {
            copy_fields!(fields, desc: $($text)* $($number)*);
        }
    };
}

plain_fields! {
    texts:
        account acctg_freq admin_comment array_inx batch_features burst_buffer clusters comment container
        cpus_per_tres dependency exc_nodes extra features licenses mail_user mcs_label mem_per_tres name
        partition prefer qos req_nodes reservation script std_err std_in std_out tres_bind tres_freq
        tres_per_job tres_per_node tres_per_socket tres_per_task wckey work_dir;
    numbers:
        begin_time bitflags contiguous core_spec cores_per_socket cpu_freq_gov cpu_freq_max cpu_freq_min
        cpus_per_task delay_boot end_time immediate mail_type max_cpus max_nodes min_cpus min_nodes nice
        ntasks_per_node ntasks_per_socket ntasks_per_tres num_tasks pn_min_cpus pn_min_memory
        pn_min_tmp_disk priority reboot req_switch requeue segment_size shared site_factor
        sockets_per_node threads_per_core time_limit time_min wait4switch
}

/// Groups of names for one field of the description, with the wire name first.
const VIEWS: [&[&str]; 5] = [
    &["tres_per_node", "gres"],
    &["shared", "oversubscribe"],
    &["ntasks_per_tres", "ntasks_per_gpu"],
    &["pn_min_memory", "min_mem_per_node", "min_mem_per_cpu"],
    &["core_spec", "thread_spec"],
];

fn views_of(name: &str) -> Option<&'static [&'static str]> {
    VIEWS.into_iter().find(|names| names.contains(&name))
}

fn wire_name(name: &str) -> &str {
    views_of(name).map_or(name, |names| names[0])
}

/// Returns the type of a writable field; `None` if it is read-only or unknown.
pub fn settable(name: &str) -> Option<FieldKind> {
    match name {
        "selinux_context" => Some(FieldKind::Text),
        // Removed in Slurm 24.05, and without effect.
        "power_flags" => Some(FieldKind::Number),
        _ => plain_kind(wire_name(name)),
    }
}

/// Sets a field. Ignores those that the description lacks or that are read-only.
pub(super) fn set(desc: &mut JobDesc, name: &str, value: &LuaValue) {
    set_plain(desc, wire_name(name), value);
    match name {
        "gres" => desc.tres_per_node = desc.tres_per_node.as_deref().map(|list| typed(list).into()),
        "min_mem_per_cpu" => desc.pn_min_memory |= MEM_PER_CPU,
        "thread_spec" => desc.core_spec |= CORE_SPEC_THREAD,
        // -2 is a valid factor, although it has the bits of `NO_VAL`.
        "site_factor" if *value != NO_VAL.to_lua() => {
            desc.site_factor = desc.site_factor.wrapping_add(NICE_OFFSET);
        }
        _ => {}
    }
}

/// Records a script's write in `changed`, and updates the fields that it `sees` under every name.
pub fn record_write(sees: &mut Fields, changed: &mut Fields, name: &str, value: LuaValue) {
    let mut desc = JobDesc::default();
    set(&mut desc, name, &value);
    let mut written = read(&desc);
    if name == "selinux_context" && value != LuaValue::Text(String::new()) {
        put(&mut written, name, &value);
    }
    let alone = [name];
    for view in views_of(name).unwrap_or(&alone) {
        put(sees, view, &written.remove(*view));
        changed.remove(*view);
    }
    changed.insert(name.to_owned(), value);
}

/// Adds the `gres/` prefix to each entry that lacks it, as clients do.
fn typed(list: &str) -> String {
    let typed = |one: &str| match one.starts_with("gres/") || one.starts_with("gres:") {
        true => one.to_owned(),
        false => format!("gres/{one}"),
    };
    list.split(',').map(typed).collect::<Vec<_>>().join(",")
}

/// Returns the fields that follow from the description alone.
pub(super) fn read(desc: &JobDesc) -> Fields {
    let mut all = Fields::new();
    let fields = &mut all;
    read_plain(desc, fields);
    copy_fields!(fields, desc:
        alloc_node boards_per_node network ntasks_per_board ntasks_per_core power_flags req_context
        sockets_per_board);
    put(fields, "gres", &desc.tres_per_node);
    put(fields, "oversubscribe", &desc.shared);
    put(fields, "ntasks_per_gpu", &desc.ntasks_per_tres);
    put(fields, "cron_job", &desc.crontab_entry.is_some());
    put(fields, "argc", &desc.argv.len());
    put(fields, "argv", &list(&desc.argv));
    put(fields, "spank_job_env_size", &desc.spank_job_env.len());
    put(fields, "spank_job_env", &list(&desc.spank_job_env));
    put_encoded(fields, desc.pn_min_memory, desc.core_spec, desc.site_factor);
    all
}

/// Converts strings to a table that counts from 0; `nil` if there are none.
pub(super) fn list(texts: &[impl ToString]) -> Option<LuaValue> {
    (!texts.is_empty()).then(|| LuaValue::List(0, texts.iter().map(ToString::to_string).collect()))
}

/// Decodes the fields that descriptions and job records encode alike.
pub(super) fn put_encoded(fields: &mut Fields, memory: u64, core_spec: u16, site_factor: u32) {
    put_memory(fields, "min_mem", memory);
    let is_threads = core_spec & CORE_SPEC_THREAD != 0;
    let count = (core_spec != NO_VAL16).then_some(core_spec & !CORE_SPEC_THREAD);
    put(fields, "core_spec", &count.filter(|_| !is_threads));
    put(fields, "thread_spec", &count.filter(|_| is_threads));
    let offset = if site_factor == NO_VAL { 0 } else { NICE_OFFSET };
    put(fields, "site_factor", &(i64::from(site_factor) - i64::from(offset)));
}

/// Sets `<prefix>_per_node` or `<prefix>_per_cpu`, whichever `memory` is.
pub(super) fn put_memory(fields: &mut Fields, prefix: &str, memory: u64) {
    if memory != NO_VAL64 {
        let unit = if memory & MEM_PER_CPU == 0 { "node" } else { "cpu" };
        put(fields, &format!("{prefix}_per_{unit}"), &(memory & !MEM_PER_CPU));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what a script reads after these writes, and the description that they produce.
    fn written(writes: &[(&str, LuaValue)]) -> (Fields, JobDesc) {
        let mut desc = JobDesc::default();
        let (mut sees, mut changed) = (read(&desc), Fields::new());
        for (name, value) in writes {
            record_write(&mut sees, &mut changed, name, value.clone());
        }
        changed.iter().for_each(|(name, value)| set(&mut desc, name, value));
        assert_eq!(sees, read(&desc), "the script reads what the controller receives");
        (sees, desc)
    }

    #[test]
    fn the_last_write_wins_under_every_name() {
        let (sees, desc) = written(&[
            ("tres_per_node", "gres/gpu:1".to_lua()),
            ("gres", "gpu:2,gres/disk:1".to_lua()),
            ("min_mem_per_node", 5_u8.to_lua()),
            ("min_mem_per_cpu", 100_u8.to_lua()),
            ("core_spec", 1_u8.to_lua()),
            ("thread_spec", 2_u8.to_lua()),
            ("account", "physics".to_lua()),
            ("account", "".to_lua()),
        ]);
        assert_eq!(sees["tres_per_node"], "gres/gpu:2,gres/disk:1".to_lua());
        assert_eq!((desc.pn_min_memory, desc.core_spec), (MEM_PER_CPU | 100, CORE_SPEC_THREAD | 2));
        for cleared in ["min_mem_per_node", "core_spec", "account"] {
            assert_eq!(sees.get(cleared), None, "{cleared}");
        }
    }

    #[test]
    fn numbers_keep_their_special_meanings() {
        let (sees, desc) = written(&[
            ("cpus_per_task", NO_VAL.to_lua()),
            ("pn_min_memory", NO_VAL64.to_lua()),
            ("time_limit", (-1_i64).to_lua()),
            ("site_factor", (-2_i64).to_lua()),
            ("pn_min_cpus", LuaValue::Number(1e9)),
        ]);
        assert_eq!((desc.cpus_per_task, desc.pn_min_memory), (NO_VAL16, NO_VAL64));
        assert_eq!((desc.time_limit, desc.pn_min_cpus), (flurm_wire::INFINITE, u16::MAX));
        assert_eq!(sees["site_factor"], (-2_i64).to_lua());
    }
}
