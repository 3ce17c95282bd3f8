//! The tables of jobs, steps, suspensions, scripts and environments.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, StoreError, Tx};

use super::record::record;
use super::{Range, Record, UNFINISHED, length_class};
use crate::history::period::{or_open, overlap};

record! {
    /// One attempt of a job, or its part between two resizes.
    Job in "jobs", key 3,
    index "by_end" ["cluster", "length_class", "time_end"],
    index "by_user" ["cluster", "uid", "length_class", "time_end"],
    index "by_leader" ["cluster", "leader_id", "array_task_id"],
    index "by_db_index" ["cluster", "db_index"] => {
        cluster: String,
        job_id: u32,
        time_submit: i64,
        db_index: u64,
        sluid: u64,
        time_eligible: i64,
        time_start: i64,
        time_end: i64,
        length_class: u8,
        state: u32,
        uid: u32,
        gid: u32,
        assoc_id: u32,
        qos_id: u32,
        wckey_id: u32,
        reservation_id: u32,
        /// `array_job_id` or `het_job_id`, so that one index serves both.
        leader_id: u32,
        array_job_id: u32,
        array_task_id: u32,
        array_max_tasks: u32,
        array_tasks_pending: u32,
        het_job_id: u32,
        het_job_offset: u32,
        flags: u32,
        priority: u32,
        reason: u32,
        restarts: u16,
        time_limit: u32,
        cpus_requested: u32,
        memory_requested: u64,
        node_count: u32,
        segment_size: u16,
        exclusive: u8,
        oversubscribe: u8,
        exit_code: u32,
        derived_exit_code: u32,
        kill_uid: Option<u32>,
        /// Steps that were recorded, purged ones included.
        step_count: u32,
        suspension_count: u32,
        /// The length of the suspensions that have ended.
        suspended_seconds: i64,
        name: String,
        account: Option<String>,
        partition_name: String,
        nodes: String,
        tres_requested: String,
        tres_allocated: String,
        wckey: String,
        array_tasks: Option<String>,
        qos_requested: Option<String>,
        reservation_requested: Option<String>,
        features: String,
        licenses: Option<String>,
        mcs_label: String,
        container: Option<String>,
        work_dir: String,
        std_in: String,
        std_out: String,
        std_err: String,
        submit_line: Option<String>,
        script_hash: Option<String>,
        environment_hash: Option<String>,
        failed_node: Option<String>,
        comment: Option<String>,
        admin_comment: Option<String>,
        system_comment: Option<String>,
        extra: Option<String>,
    }
}

impl Job {
    /// The jobs of `cluster` by length class and end time.
    pub(crate) fn by_end(cluster: &str) -> Range {
        Range::indexed(Self::TABLE, "by_end", vec![cluster.into()])
    }

    pub(crate) fn unfinished(cluster: &str) -> Range {
        Self::by_end(cluster).class(UNFINISHED)
    }

    /// Returns the key prefixes of distinct job IDs.
    pub(crate) fn prefixes(cluster: &str, ids: impl IntoIterator<Item = u32>) -> Vec<Row> {
        ids.into_iter().map(|id| vec![cluster.into(), id.into()]).collect()
    }

    pub(crate) fn key(&self) -> Row {
        vec![self.cluster.as_str().into(), self.job_id.into(), self.time_submit.into()]
    }

    /// Sets the columns that exist for the indexes.
    pub(crate) fn derive(&mut self) {
        let times = [self.time_eligible, self.time_start].into_iter().filter(|time| *time != 0);
        self.length_class = length_class(times.fold(self.time_submit, i64::min), self.time_end);
        self.leader_id = if self.array_job_id == 0 { self.het_job_id } else { self.array_job_id };
    }

    /// The interval in which it held resources.
    pub(crate) fn run(&self) -> Option<(i64, i64)> {
        (self.time_start != 0).then_some((self.time_start, or_open(self.time_end)))
    }

    /// The interval in which it was eligible and pending.
    pub(crate) fn wait(&self) -> Option<(i64, i64)> {
        let end = if self.time_start == 0 { or_open(self.time_end) } else { self.time_start };
        (self.time_eligible != 0 && self.time_eligible < end).then_some((self.time_eligible, end))
    }

    /// The CPUs that it waits for, with all pending tasks of an array.
    pub(crate) fn waiting_cpus(&self) -> i128 {
        i128::from(self.cpus_requested) * i128::from(self.array_tasks_pending.max(1))
    }

    pub(crate) fn hash(&self, kind: TextKind) -> Option<&str> {
        match kind {
            TextKind::Script => self.script_hash.as_deref(),
            TextKind::Environment => self.environment_hash.as_deref(),
        }
    }
}

record! {
    /// A step. The step ID precedes the attempt in the key, because a step may end in a later
    /// record of a resized job than it started in.
    Step in "steps", key 5, index "by_end" ["cluster", "time_end"] => {
        cluster: String,
        job_id: u32,
        /// Negative for the batch, extern and interactive steps.
        step_id: i32,
        het_component: u32,
        job_time_submit: i64,
        time_start: i64,
        time_end: i64,
        state: u32,
        exit_code: u32,
        kill_uid: Option<u32>,
        suspended_seconds: i64,
        time_limit: u32,
        node_count: u32,
        task_count: u32,
        task_distribution: u32,
        cpu_freq_min: u32,
        cpu_freq_max: u32,
        cpu_freq_governor: u32,
        cpu_freq_actual: u32,
        user_seconds: u64,
        user_microseconds: u32,
        system_seconds: u64,
        system_microseconds: u32,
        energy: u64,
        name: String,
        nodes: String,
        tres_allocated: String,
        container: Option<String>,
        work_dir: String,
        std_in: String,
        std_out: String,
        std_err: String,
        submit_line: Option<String>,
        tres_in_average: String,
        tres_in_max: String,
        tres_in_max_node: String,
        tres_in_max_task: String,
        tres_in_min: String,
        tres_in_min_node: String,
        tres_in_min_task: String,
        tres_in_total: String,
        tres_out_average: String,
        tres_out_max: String,
        tres_out_max_node: String,
        tres_out_max_task: String,
        tres_out_min: String,
        tres_out_min_node: String,
        tres_out_min_task: String,
        tres_out_total: String,
    }
}

record! {
    /// An interval in which a job was suspended.
    Suspension in "suspensions", key 4, index "by_end" ["cluster", "time_end"] => {
        cluster: String,
        job_id: u32,
        job_time_submit: i64,
        time_start: i64,
        time_end: i64,
    }
}

impl Suspension {
    /// Returns the suspensions of distinct jobs of one cluster, by job ID and submit time.
    pub(crate) fn of<'a>(
        tx: &mut dyn Tx,
        jobs: impl IntoIterator<Item = &'a Job>,
    ) -> Result<BTreeMap<(u32, i64), Vec<Self>>, StoreError> {
        let keys: BTreeSet<Row> =
            jobs.into_iter().filter(|job| job.suspension_count != 0).map(Job::key).collect();
        let mut found = BTreeMap::<_, Vec<Self>>::new();
        for row in Self::get_many(tx, &Vec::from_iter(keys))? {
            found.entry((row.job_id, row.job_time_submit)).or_default().push(row);
        }
        Ok(found)
    }
}

/// Returns the seconds of `interval` that lie in `suspensions`.
pub(crate) fn suspended_within(suspensions: &[Suspension], interval: (i64, i64)) -> i64 {
    suspensions.iter().map(|row| overlap((row.time_start, or_open(row.time_end)), interval)).sum()
}

/// The kinds of text that jobs share by hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TextKind {
    Script,
    Environment,
}

impl TextKind {
    pub(crate) const ALL: [Self; 2] = [Self::Script, Self::Environment];

    /// The value of the `kind` column.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Script => "script",
            Self::Environment => "environment",
        }
    }

    /// Returns the key of a [`Text`] and of its [`TextUse`].
    pub(crate) fn key(self, cluster: &str, hash: &str) -> Row {
        vec![cluster.into(), self.name().into(), hash.into()]
    }
}

record! {
    /// A batch script or an environment.
    Text in "job_texts", key 3 => {
        cluster: String,
        kind: String,
        hash: String,
        content: String,
    }
}

record! {
    /// The use of a [`Text`]. It is a row of its own, so that ingest never reads the content.
    TextUse in "job_text_uses", key 3, index "by_use" ["cluster", "kind", "time_used"] => {
        cluster: String,
        kind: String,
        hash: String,
        /// The latest submission or end of a job with this text.
        time_used: i64,
        is_stored: u8,
    }
}
