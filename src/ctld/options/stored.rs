//! One row for each option that a job keeps in its [`Requests`].
//!
//! | Column | Gives |
//! |---|---|
//! | `read` | The stored value, from the submission `desc` |
//! | `write` | The fields of the submission that a sibling cluster receives, from the stored `value` |
//! | `list` | The fields of the job's listing. Those that depend on its state are in [`crate::view`] |
//!
//! Text that is copied between fields of one name needs only that name.

use flurm_model::shape::request::flags::NTASKS_SET;
use flurm_model::{Display, Requests};
use flurm_wire::records::{JobDesc, JobInfo};
use flurm_wire::{NO_VAL16, Text};

use super::declare::stored_options;
use crate::job::submit::{count, flag, number, text};
use crate::view::context::given;
use crate::view::job::shown;

/// The bits of `bitflags` that are kept. Slurm 26.05 uses those up to 51 (slurm.h).
const KEPT_FLAGS: u64 = (1 << 56) - 1;

stored_options! {
    |desc, value|

    listed_text: batch_features cluster_features container_id container_type cpus_per_tres extra
        mcs_label mem_per_tres network prefer tres_bind tres_freq tres_per_job tres_per_node
        tres_per_socket tres_per_task;
    unlisted_text: acctg_freq cpu_bind licenses mem_bind;

    bitflags {
        read: (desc.bitflags | number(desc.num_tasks).map_or(0, |_| NTASKS_SET)) & KEPT_FLAGS,
        write: { bitflags: *value },
        list: { bitflags: *value },
    }
    container {
        read: text(&desc.container),
        write: { container: value.as_deref().map(Text::from) },
        list: {
            container: value.as_deref().map(shown),
            container_again: value.as_deref().map(shown),
        },
    }
    cpu_bind_type {
        read: count(desc.cpu_bind_type),
        write: { cpu_bind_type: value.unwrap_or(NO_VAL16) },
        list: {},
    }
    cpu_freq {
        read: [desc.cpu_freq_min, desc.cpu_freq_max, desc.cpu_freq_gov].map(number),
        write: {
            cpu_freq_min: given(value[0]),
            cpu_freq_max: given(value[1]),
            cpu_freq_gov: given(value[2]),
        },
        list: {
            cpu_freq_min: given(value[0]),
            cpu_freq_max: given(value[1]),
            cpu_freq_gov: given(value[2]),
        },
    }
    delay_boot_s {
        read: number(desc.delay_boot),
        write: { delay_boot: given(*value) },
        list: { delay_boot: value.unwrap_or(0) },
    }
    // Only the origin cluster evaluates dependencies.
    dependency { read: text(&desc.dependency), write: {}, list: {} }
    display {
        read: (desc.x11 != 0).then(|| Display {
            cookie: text(&desc.x11_magic_cookie).unwrap_or_default(),
            target: text(&desc.x11_target).unwrap_or_default(),
            port: desc.x11_target_port,
        }),
        write: {
            x11_magic_cookie: value.as_ref().map(|it| it.cookie.as_str().into()),
            x11_target: value.as_ref().map(|it| it.target.as_str().into()),
            x11_target_port: value.as_ref().map_or(0, |it| it.port),
        },
        list: {},
    }
    mem_bind_type {
        read: count(desc.mem_bind_type),
        write: { mem_bind_type: value.unwrap_or(NO_VAL16) },
        list: {},
    }
    mem_update {
        read: (desc.mem_update_delay != 0)
            .then_some((desc.mem_update_margin, desc.mem_update_delay)),
        write: {
            mem_update_margin: value.map_or(0, |(margin, _)| margin),
            mem_update_delay: value.map_or(0, |(_, delay)| delay),
        },
        list: {
            mem_update_margin: value.map_or(0, |(margin, _)| margin),
            mem_update_delay: value.map_or(0, |(_, delay)| delay),
        },
    }
    oom_kill_step {
        read: flag(desc.oom_kill_step),
        write: { oom_kill_step: value.map_or(NO_VAL16, u16::from) },
        list: { oom_kill_step: value.map_or(NO_VAL16, u16::from) },
    }
    plane_size {
        read: count(desc.plane_size),
        write: { plane_size: value.unwrap_or(NO_VAL16) },
        list: {},
    }
    profile {
        read: number(desc.profile),
        write: { profile: given(*value) },
        list: { profile: value.unwrap_or(0) },
    }
    segment {
        read: count(desc.segment_size).unwrap_or(0),
        write: { segment_size: if *value > 0 { *value } else { NO_VAL16 } },
        list: { segment_size: *value },
    }
    switches {
        read: number(desc.req_switch)
            .filter(|count| *count > 0)
            .map(|count| (count, number(desc.wait4switch))),
        write: {
            req_switch: given(value.map(|(count, _)| count)),
            wait4switch: given(value.and_then(|(_, wait)| wait)),
        },
        list: {},
    }
    task_dist { read: number(desc.task_dist), write: { task_dist: given(*value) }, list: {} }
    wckey {
        read: text(&desc.wckey).map(|name| name.to_lowercase()),
        write: { wckey: value.as_deref().map(Text::from) },
        list: { wckey: value.as_deref().map(shown) },
    }
    x11 { read: desc.x11, write: { x11: *value }, list: {} }

    // These are not copied from a submission as they are.
    burst_buffer { read: None, write: {}, list: { burst_buffer: value.as_deref().map(shown) } }
    reservation { read: None, write: {}, list: {} }
    reservations_any { read: Vec::new(), write: {}, list: {} }
    selinux_context {
        read: None,
        write: {},
        list: { selinux_context: value.as_deref().map(shown) },
    }
    site_factor { read: 0, write: {}, list: {} }
    spank_environment { read: Vec::new(), write: {}, list: {} }
    is_qos_granted { read: false, write: {}, list: {} }
    are_nodes_candidates { read: false, write: {}, list: {} }
    has_remote_client { read: false, write: {}, list: {} }
    are_cpus_raised { read: false, write: {}, list: {} }
    details { read: Default::default(), write: {}, list: {} }

}
