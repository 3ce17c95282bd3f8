//! Random `sbatch` options, which are also the fields of `scontrol update job`.

use flurm_base::Rng;
use flurm_wire::records::JobDesc;
use flurm_wire::{Text, UnixTime};

/// The memory is per CPU (slurm.h, `MEM_PER_CPU`).
const MEM_PER_CPU: u64 = 1 << 63;
/// The encoding of `--nice=0` (slurm.h, `NICE_OFFSET`).
const NICE_OFFSET: u32 = 1 << 31;
/// `--kill-on-invalid-dep`, `--gres-flags=enforce-binding`, `--spread-job`, `--use-min-nodes`.
const FLAGS: [u64; 4] = [1 << 0, 1 << 4, 1 << 8, 1 << 9];
/// `--distribution`: cyclic, block, plane, `cyclic:cyclic`, `block:block`, `block:fcyclic`.
const DISTRIBUTIONS: [u32; 6] = [0x1, 0x2, 0x4, 0x11, 0x22, 0x32];
/// SIGUSR1, SIGTERM and SIGCONT.
pub(super) const SIGNALS: [u16; 3] = [10, 15, 18];

/// The source of the values of options.
pub(super) struct Draw {
    pub(super) rng: Rng,
    /// Wall time in seconds.
    pub(super) now_s: i64,
    /// An earlier job.
    pub(super) other: u32,
}

impl Draw {
    fn of<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.rng.index(0..values.len())]
    }

    fn text(&mut self, values: &[&str]) -> Option<Text> {
        self.rng.pick(values).map(|value| (*value).into())
    }

    fn dependency(&mut self) -> Option<Text> {
        let kind = self.of(&["after", "afterany", "afterok", "afternotok", "aftercorr"]);
        let one = format!("{kind}:{}", self.other);
        let (all, any) = (format!("{one},singleton"), format!("{one}?after:{}+1", self.other));
        self.text(&[&one, &one, &all, &any, "singleton", ""])
    }

    /// Sets `count` random options. Many combinations are invalid, or can never run.
    pub(super) fn set_options(&mut self, desc: &mut JobDesc, count: u64) {
        for _ in 0..count {
            self.of(OPTIONS)(desc, self);
        }
    }
}

const OPTIONS: &[fn(&mut JobDesc, &mut Draw)] = &[
    |job, draw| job.time_limit = draw.of(&[1, 2, 30, flurm_wire::INFINITE]),
    |job, draw| (job.time_min, job.time_limit) = (1, draw.of(&[2, 60])),
    |job, draw| job.begin_time = UnixTime(draw.now_s + draw.of(&[-5, 2, 10])),
    |job, draw| {
        (job.deadline, job.time_limit) = (UnixTime(draw.now_s + draw.of(&[30, 63, 600])), 1);
    },
    |job, draw| job.end_time = UnixTime(draw.now_s + draw.of(&[2, 100])),
    |job, draw| job.dependency = draw.dependency(),
    |job, draw| job.dependency = draw.dependency(),
    |job, draw| job.partition = draw.text(&["main", "small", "main,small", "small,main", "shared"]),
    |job, draw| job.account = draw.text(&["general", "science", ""]),
    |job, draw| job.qos = draw.text(&["normal", "short", "normal,short", ""]),
    |job, draw| job.wckey = draw.text(&["project"]),
    |job, draw| job.shared = draw.of(&[0, 1, 2, 3]),
    |job, draw| job.contiguous = draw.of(&[0, 1]),
    |job, draw| job.requeue = draw.of(&[0, 1]),
    |job, draw| job.kill_on_node_fail = draw.of(&[0, 1]),
    |job, draw| job.nice = NICE_OFFSET - 50 + draw.of(&[0, 50, 500]),
    |job, draw| job.priority = draw.of(&[0, 5, 1_000_000, flurm_wire::INFINITE]),
    |job, draw| job.site_factor = NICE_OFFSET + draw.of(&[0, 100]),
    |job, draw| job.pn_min_memory = draw.of(&[0, 10, 500, 1 << 30]),
    |job, draw| job.pn_min_memory = MEM_PER_CPU | draw.of(&[10, 200]),
    |job, draw| job.pn_min_cpus = draw.of(&[1, 2, 4]),
    |job, draw| job.pn_min_tmp_disk = draw.of(&[0, 10]),
    |job, draw| {
        (job.min_nodes, job.max_nodes) = draw.of(&[(1, 1), (1, 3), (2, 2), (2, 4)]);
        (job.num_tasks, job.min_cpus) = (flurm_wire::NO_VAL, job.min_nodes);
    },
    |job, draw| {
        job.num_tasks = draw.of(&[2, 3, 6]);
        (job.min_cpus, job.max_nodes) = (job.num_tasks, flurm_wire::NO_VAL);
    },
    |job, draw| job.cpus_per_task = draw.of(&[1, 2, 3]),
    |job, draw| job.ntasks_per_node = draw.of(&[1, 2]),
    |job, draw| (job.ntasks_per_socket, job.ntasks_per_core) = (draw.of(&[1, 2]), 1),
    |job, draw| (job.sockets_per_node, job.cores_per_socket) = (1, draw.of(&[1, 2])),
    |job, draw| job.threads_per_core = draw.of(&[1, 2]),
    |job, draw| job.core_spec = draw.of(&[1, 2]),
    |job, draw| job.overcommit = draw.of(&[0, 1]),
    |job, draw| (job.task_dist, job.plane_size) = (draw.of(&DISTRIBUTIONS), 2),
    |job, draw| job.bitflags |= draw.of(&FLAGS),
    |job, draw| job.req_nodes = draw.text(&["n1", "n[1-2]", "n3", ""]),
    |job, draw| job.exc_nodes = draw.text(&["n1", "n[2-3]", ""]),
    |job, draw| job.features = draw.text(&["even", "odd|even", "[odd|even]", "[odd*1&even*1]", ""]),
    |job, draw| job.prefer = draw.text(&["even", "odd", ""]),
    |job, draw| job.batch_features = draw.text(&["even", "odd"]),
    |job, draw| job.licenses = draw.text(&["tool", "tool:2", "tool:2|other", "tool,other", ""]),
    |job, draw| job.reservation = draw.text(&["magnetic", ""]),
    |job, draw| job.tres_per_node = draw.text(&["gres/gpu:1", "gres/gpu:2", "gres/shard:2"]),
    |job, draw| job.tres_per_job = draw.text(&["gres/gpu:1", "gres/gpu:3"]),
    |job, draw| job.tres_per_task = draw.text(&["gres/gpu:1", "cpu=2"]),
    |job, draw| (job.tres_per_socket, job.sockets_per_node) = (draw.text(&["gres/gpu:1"]), 1),
    |job, draw| {
        job.tres_per_job = draw.text(&["gres/gpu:1", "gres/gpu:2"]);
        job.mem_per_tres = draw.text(&["gres/gpu:100"]);
        job.cpus_per_tres = draw.text(&["gres/gpu:1", "gres/gpu:2"]);
    },
    |job, draw| (job.req_switch, job.wait4switch) = (1, draw.of(&[1, 5])),
    |job, draw| job.segment_size = draw.of(&[1, 2]),
    |job, draw| {
        (job.warn_signal, job.warn_flags) = (draw.of(&SIGNALS), draw.of(&[0, 1]));
        (job.warn_time, job.time_limit) = (59, 1);
    },
    |job, draw| (job.mail_type, job.mail_user) = (draw.of(&[0x7, 0x3ff]), draw.text(&["ada"])),
    |job, draw| (job.comment, job.admin_comment) = (draw.text(&["a", ""]), draw.text(&["b", ""])),
    |job, draw| job.extra = draw.text(&["c", ""]),
    |job, draw| job.std_out = draw.text(&["/home/%x-%j.out", "/home/%A_%3a-%u-%N-%j.out"]),
    |job, draw| {
        (job.std_err, job.std_in) = (draw.text(&["/home/%j.err"]), draw.text(&["/dev/null"]))
    },
    |job, draw| job.work_dir = draw.text(&["/home"]),
    |job, draw| job.wait_all_nodes = draw.of(&[0, 1]),
];
