//! Builds the first state of a cluster from the records of another controller.
//!
//! This runs offline and its result is stored as a snapshot, so it is not a command. Records skip
//! admission: the other controller has accepted them, and a job may exceed limits that were lowered
//! since.

use flurm_base::{JobId, Time};

use crate::cluster::apply::{Context, PRIORITY_FIRST};
use crate::sentinels::NOT_ACCRUING;
use crate::{
    Actor, Cluster, ClusterAct, Command, Config, Crontab, FORMAT_VERSION, Hold, Job, JobBase,
    JobKey, JobSpec, JobSteps, NewEpoch, Node, NodeName, Operation, PartitionName, Reason, Refusal,
    Reply, Reservation, Usage,
};

/// A state under construction. Add nodes first, and jobs in the order of their submission.
#[derive(Clone, Debug)]
pub struct Import {
    cluster: Cluster,
    at: Time,
    has_epoch: bool,
}

impl Import {
    /// Begins with `config` in force. `cluster_id` is that of the other controller's SLUIDs.
    ///
    /// # Errors
    /// The configuration is inconsistent.
    pub fn new(at: Time, config: Config, cluster_id: Option<u16>) -> Result<Self, Refusal> {
        let mut import = Self { cluster: Cluster::default(), at, has_epoch: false };
        import.apply(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(at))?;
        import.apply(&Operation::configure(Box::new(config)).at(at))?;
        if let Some(id) = cluster_id.filter(|id| *id != 0) {
            import.cluster.cluster_id = id;
        }
        Ok(import)
    }

    /// The state so far.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The time of the import.
    pub fn at(&self) -> Time {
        self.at
    }

    /// Applies an ordinary command.
    ///
    /// # Errors
    /// The command is refused.
    pub fn apply(&mut self, command: &Command) -> Result<Reply, Refusal> {
        match self.cluster.apply(command).reply {
            Reply::Refused(refusal) => Err(refusal),
            reply => Ok(reply),
        }
    }

    /// Changes a node's state. Its name and size must stay as they are.
    ///
    /// # Errors
    /// There is no such node.
    pub fn change_node(
        &mut self,
        name: &NodeName,
        change: impl FnOnce(&mut Node),
    ) -> Result<(), Refusal> {
        self.cluster.find_node(name)?;
        self.cluster.change_node(&mut Context::new(self.at, &mut Vec::new()), name, change);
        Ok(())
    }

    /// Adds a reservation with its nodes as they are, under its `id` in the accounting storage.
    pub fn add_reservation(&mut self, mut reservation: Reservation, id: u32) {
        let name = reservation.name.clone();
        reservation.weekday = self.cluster.weekday(reservation.start);
        self.cluster.reservations.insert(name.clone(), reservation);
        self.cluster.track_imported_reservation(self.at, &name, id);
    }

    /// Makes new reservations get IDs above `id` in the accounting storage.
    pub fn set_last_reservation_id(&mut self, id: u32) {
        self.cluster.skip_reservation_ids(id);
    }

    /// Sets the usage of the association with this account, user and partition.
    pub fn set_association_usage(&mut self, key: (String, String, String), usage: Usage) {
        self.cluster.usage.insert(key, usage);
    }

    /// Sets the usage of a QOS.
    pub fn set_qos_usage(&mut self, qos: String, usage: Usage) {
        self.cluster.qos_usage.insert(qos, usage);
    }

    /// Sets a user's crontab, without creating jobs.
    pub fn set_crontab(&mut self, uid: u32, crontab: Crontab) {
        self.cluster.crontabs.insert(uid, crontab);
    }

    /// Returns a pending job for [`Self::add_job`], last in the queue and with a new attempt.
    ///
    /// # Errors
    /// The spec names no partition, or an unknown one.
    pub fn new_job(&mut self, id: JobId, spec: JobSpec) -> Result<Job, Refusal> {
        let partitions: Vec<PartitionName> = self.cluster.known_partitions(&spec.partitions)?;
        let by = Actor { uid: self.cluster.settings.slurm_uid, privileged: true };
        Ok(self.cluster.new_job(self.at, id, by, spec, partitions))
    }

    /// Adds a job. `key` identifies its current record in the accounting storage.
    ///
    /// # Errors
    /// Its ID is in use, or it violates an invariant. Nothing is added then.
    pub fn add_job(&mut self, mut job: Job, steps: JobSteps, key: JobKey) -> Result<(), String> {
        self.begin_epoch();
        let (cluster, id) = (&mut self.cluster, job.id);
        if cluster.jobs.contains_key(&id) {
            return Err(String::from("its job ID occurs twice"));
        }
        let shares = job.allocation.iter().flat_map(|allocation| allocation.all());
        cluster.check_nodes_exist(shares.map(|share| &share.node)).map_err(|it| it.text)?;
        // Otherwise the age of a job that an accrue limit held back would count from its eligibility.
        let waits = cluster.limits_accrual() && !job.is_blocked(self.at);
        if job.eligible.is_some_and(|since| since <= self.at)
            && (waits || job.base != JobBase::Pending)
        {
            job.accrue = job.accrue.or(Some(NOT_ACCRUING));
        }
        cluster.attempt_last = cluster.attempt_last.max(job.attempt.0);
        cluster.check_job(&job).map_err(|error| error.to_string())?;
        let steps = JobSteps { attempt: job.attempt, ..steps };
        cluster.add_job(self.at, job);
        if !steps.is_empty()
            && let Err(violation) = cluster.check_steps(id, &steps)
        {
            cluster.remove_job(self.at, id);
            return Err(violation.to_string());
        }
        cluster.change_steps(self.at, id, |own| *own = steps);
        if cluster.jobs[&id].allocation.is_some() {
            cluster.store_unused_cpus(self.at, id);
        }
        cluster.track_imported_job(self.at, key);
        Ok(())
    }

    /// Continues the accounting of a job that has been added. `reason` is its last pending reason,
    /// and `is_stored` tells whether the storage has confirmed its record.
    pub fn continue_record(&mut self, id: JobId, reason: Reason, is_stored: bool) {
        self.cluster.continue_imported_record(self.at, id, reason, is_stored);
    }

    /// Makes the running steps of a job that has been added end under the record `key`.
    pub fn continue_steps(&mut self, key: JobKey) {
        self.cluster.move_open_steps(key);
    }

    /// Returns the state, in which new jobs are numbered from `job_id_next`.
    ///
    /// # Errors
    /// The records contradict each other or the configuration, e.g. by overallocating a node.
    pub fn finish(mut self, job_id_next: u32) -> Result<Cluster, String> {
        self.begin_epoch();
        let (mut cluster, at) = (self.cluster, self.at);
        if !flurm_base::planted::is("model_import_restarts_job_ids") {
            cluster.job_id_next = job_id_next.max(cluster.job_id_next);
        }
        // Under `priority/basic`, new jobs queue behind these.
        let computed = cluster.jobs().filter(|job| job.priority > 1 && !job.priority_fixed);
        let lowest = computed.map(|job| job.priority).min();
        if !cluster.stores_priorities() {
            cluster.priority_next = lowest.unwrap_or(PRIORITY_FIRST).min(PRIORITY_FIRST);
        }
        // Attempts that the other controller has issued and purged are no later than now.
        cluster.next_attempt(at);
        cluster.reindex();
        cluster.touched.0.clear();
        // slurmctld evaluates dependencies only when it schedules.
        let waits = |job: &&Job| job.base == JobBase::Pending && job.depends.is_some();
        let waiting: Vec<JobId> = cluster.jobs().filter(waits).map(|job| job.id).collect();
        let mut events = Vec::new();
        for id in waiting {
            cluster.evaluate_dependencies(&mut Context::new(at, &mut events), id);
        }
        let released = cluster.pending().filter(|job| job.hold == Hold::None);
        for id in Vec::from_iter(released.map(|job| job.id)) {
            cluster.update_eligibility(at, id);
        }
        cluster.hold_unrunnable(&mut Context::new(at, &mut events));
        cluster.record_imported_changes(at);
        cluster.check()?;
        Ok(cluster)
    }

    /// Makes the cluster await the nodes that are in service: they may run a job that the other
    /// controller started after it last saved its state. Precedes the jobs, because it would give
    /// pending ones new attempts.
    fn begin_epoch(&mut self) {
        if !std::mem::replace(&mut self.has_epoch, true) {
            let controllers = self.cluster.settings.controllers.clone();
            let epoch = NewEpoch { job_id_next: None, controllers };
            self.cluster.begin_cluster_epoch(&mut Context::new(self.at, &mut Vec::new()), &epoch);
        }
    }
}
