//! The job description fields that job_submit/lua reads and writes, under Slurm's names
//! (`_get_job_req_field`, `_set_job_req_field`).

use std::collections::BTreeMap;

use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL64, Text, UnixTime, Visitor, Wire};
use serde::{Deserialize, Serialize};

use crate::job::submit::{MEM_PER_CPU, NICE_OFFSET};

/// A Lua value. As in Slurm, all numbers are floating point.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum LuaValue {
    /// `nil`.
    Nothing,
    /// A boolean.
    Truth(bool),
    /// A number.
    Number(f64),
    /// A string.
    Text(String),
    /// An array of strings, with the index of its first element.
    List(u8, Vec<String>),
}

/// Values by name.
pub type Fields = BTreeMap<String, LuaValue>;

/// The type of a writable field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldKind {
    /// A string; the empty string clears the field.
    Text,
    /// A number.
    Number,
}

/// A field of a description that can be set.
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
                if let LuaValue::Number(number) = value {
                    // Out-of-range values saturate.
                    *self = *number as $number;
                }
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

/// Declares the fields that scripts may set.
macro_rules! settable {
    (texts: $($text:ident)*; numbers: $($number:ident)*) => {
        /// Returns the type of a writable field; `None` if it is read-only or unknown.
        pub fn settable(name: &str) -> Option<FieldKind> {
            match wire_name(name) {
                $(stringify!($text) => Some(FieldKind::Text),)*
                $(stringify!($number) => Some(FieldKind::Number),)*
                "min_mem_per_cpu" | "min_mem_per_node" => Some(FieldKind::Number),
                _ => None,
            }
        }

        /// Sets a field. Ignores read-only and unknown ones.
        pub(crate) fn set(desc: &mut JobDesc, name: &str, value: &LuaValue) {
            match wire_name(name) {
                $(stringify!($text) => desc.$text.put(value),)*
                $(stringify!($number) => desc.$number.put(value),)*
                "min_mem_per_node" => desc.pn_min_memory.put(value),
                "min_mem_per_cpu" => {
                    desc.pn_min_memory.put(value);
                    desc.pn_min_memory |= MEM_PER_CPU;
                }
                _ => {}
            }
            if name == "gres" {
                desc.tres_per_node = desc.tres_per_node.as_deref().map(|list| typed(list).into());
            }
            if name == "site_factor" && desc.site_factor != flurm_wire::NO_VAL {
                desc.site_factor = desc.site_factor.wrapping_add(NICE_OFFSET);
            }
        }
    };
}

settable! {
    texts:
        account acctg_freq admin_comment array_inx batch_features burst_buffer clusters comment container
        cpus_per_tres dependency exc_nodes extra features licenses mail_user mcs_label mem_per_tres name
        partition prefer qos req_nodes reservation script std_err std_in std_out tres_bind tres_freq
        tres_per_job tres_per_node tres_per_socket tres_per_task wckey work_dir;
    numbers:
        begin_time bitflags contiguous cores_per_socket cpu_freq_gov cpu_freq_max cpu_freq_min cpus_per_task
        delay_boot end_time immediate mail_type max_cpus max_nodes min_cpus min_nodes nice ntasks_per_node
        ntasks_per_socket ntasks_per_tres num_tasks pn_min_cpus pn_min_memory pn_min_tmp_disk priority
        reboot req_switch requeue shared site_factor sockets_per_node threads_per_core time_limit time_min
        wait4switch
}

/// Field aliases, as (alias, wire name).
const ALIASES: [(&str, &str); 4] = [
    ("gres", "tres_per_node"),
    ("oversubscribe", "shared"),
    ("ntasks_per_gpu", "ntasks_per_tres"),
    ("pack_job_offset", "het_job_offset"),
];

fn wire_name(name: &str) -> &str {
    ALIASES.iter().find(|(other, _)| *other == name).map_or(name, |(_, own)| own)
}

/// Adds the `gres/` prefix to each entry that lacks it, as clients do.
fn typed(list: &str) -> String {
    let typed = |one: &str| match one.starts_with("gres") {
        true => one.to_owned(),
        false => format!("gres/{one}"),
    };
    list.split(',').map(typed).collect::<Vec<_>>().join(",")
}

/// Collects the scalar and string list fields of a record under their wire names.
pub(crate) fn read(record: &impl Wire) -> Fields {
    let mut collector = FieldCollector::default();
    record.view(&mut collector);
    let mut fields = collector.fields;
    add_aliases(&mut fields, &ALIASES);
    fields
}

/// Copies fields to their aliases. The alias of a missing field is nil.
pub(crate) fn add_aliases(fields: &mut Fields, names: &[(&str, &str)]) {
    for (other, own) in names {
        let value = fields.get(*own).cloned().unwrap_or(LuaValue::Nothing);
        fields.insert((*other).to_owned(), value);
    }
}

/// Memory per node or per CPU, whichever was asked for.
pub(crate) fn put_memory(fields: &mut Fields, memory: u64) {
    if memory == NO_VAL64 {
        return;
    }
    let name = if memory & MEM_PER_CPU == 0 { "min_mem_per_node" } else { "min_mem_per_cpu" };
    fields.insert(name.to_owned(), LuaValue::Number((memory & !MEM_PER_CPU) as f64));
}

/// Gathers the fields of the outermost record.
#[derive(Default)]
struct FieldCollector {
    fields: Fields,
    name: Option<&'static str>,
    records: usize,
    list: Option<Vec<String>>,
}

impl FieldCollector {
    fn put(&mut self, value: LuaValue) {
        if self.records != 1 {
            return;
        }
        match (&mut self.list, value) {
            (Some(list), LuaValue::Text(text)) => list.push(text),
            (Some(_), _) => {}
            (None, value) => {
                if let Some(name) = self.name.take() {
                    self.fields.insert(name.to_owned(), value);
                }
            }
        }
    }
}

impl Visitor for FieldCollector {
    fn record_begin(&mut self, _name: &'static str) {
        self.records += 1;
    }

    fn field(&mut self, name: &'static str) {
        if self.records == 1 {
            self.name = Some(name);
        }
    }

    fn record_end(&mut self) {
        self.records -= 1;
    }

    fn list_begin(&mut self, _length: usize) {
        if self.records == 1 {
            self.list = Some(Vec::new());
        }
    }

    fn list_end(&mut self) {
        if self.records == 1 {
            let texts = self.list.take().filter(|texts| !texts.is_empty());
            self.put(texts.map_or(LuaValue::Nothing, |texts| LuaValue::List(0, texts)));
        }
    }

    fn unsigned(&mut self, value: u64) {
        self.put(LuaValue::Number(value as f64));
    }

    fn signed(&mut self, value: i64) {
        self.put(LuaValue::Number(value as f64));
    }

    fn fraction(&mut self, value: f64) {
        self.put(LuaValue::Number(value));
    }

    fn boolean(&mut self, value: bool) {
        self.put(LuaValue::Truth(value));
    }

    fn text(&mut self, value: &str) {
        self.put(LuaValue::Text(value.to_owned()));
    }

    fn bytes(&mut self, _value: &[u8]) {
        self.put(LuaValue::Nothing);
    }

    fn null(&mut self) {
        self.put(LuaValue::Nothing);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn number(value: u32) -> LuaValue {
        LuaValue::Number(f64::from(value))
    }

    #[test]
    fn fields_round_trip_under_every_alias() {
        let mut desc = JobDesc::default();
        set(&mut desc, "account", &LuaValue::Text("physics".into()));
        set(&mut desc, "gres", &LuaValue::Text("gpu:2,gres/disk:1".into()));
        set(&mut desc, "oversubscribe", &number(1));
        set(&mut desc, "min_mem_per_cpu", &number(100));
        set(&mut desc, "begin_time", &number(7));
        let mut fields = read(&desc);
        put_memory(&mut fields, desc.pn_min_memory);
        let expected = [
            ("account", LuaValue::Text("physics".into())),
            ("tres_per_node", LuaValue::Text("gres/gpu:2,gres/disk:1".into())),
            ("gres", LuaValue::Text("gres/gpu:2,gres/disk:1".into())),
            ("shared", number(1)),
            ("min_mem_per_cpu", number(100)),
            ("begin_time", number(7)),
            ("comment", LuaValue::Nothing),
        ];
        for (name, value) in expected {
            assert_eq!(fields.get(name), Some(&value), "{name}");
        }
        set(&mut desc, "account", &LuaValue::Text(String::new()));
        assert_eq!(desc.account, None, "an empty string clears the field");
        set(&mut desc, "user_id", &number(0));
        assert_eq!(desc.user_id, JobDesc::default().user_id, "user_id is read-only");
    }

    #[test]
    fn out_of_range_numbers_saturate() {
        let mut desc = JobDesc::default();
        set(&mut desc, "cpus_per_task", &LuaValue::Number(1e9));
        set(&mut desc, "min_nodes", &LuaValue::Number(-3.0));
        set(&mut desc, "min_cpus", &LuaValue::Number(f64::NAN));
        assert_eq!((desc.cpus_per_task, desc.min_nodes, desc.min_cpus), (u16::MAX, 0, 0));
    }
}
