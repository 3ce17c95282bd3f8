//! The test of a new job in each of its partitions and QOS (`_select_nodes_parts`).
//!
//! A job that fits no nodes is refused only if the test gets as far as selecting them. A limit, a
//! hold or an unavailable node ends it sooner, and the job then stays pending.

use std::borrow::Cow;

use flurm_base::Time;

use crate::reservation_flags::MAINT;
use crate::reservation_flags::{ALL_NODES, FLEX};
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Constraint, EnforcePartLimits, Errno, JobSpec, Limit,
    LimitUsage, Node, PartitionConf, PartitionName, Reason, Refusal, Reservation, Sharing,
};

/// Running jobs and associations up to which the test of a feasible job sums their usage.
const SUMMED_RECORDS_MAX: usize = 64;

/// Returns the number of nodes that a request gets in a partition if all of them are idle.
pub(crate) type Select<'s> = &'s dyn Fn(&JobSpec, &PartitionConf) -> Result<usize, Refusal>;

/// The result of [`Cluster::test_submission`].
#[derive(Clone, Debug)]
pub struct Trial {
    /// Why the job has to wait, which is [`Reason::None`] if it found nodes; or its refusal.
    pub verdict: Result<Reason, Refusal>,
    /// The node count of the last selection, if any took place.
    pub nodes: Option<usize>,
    /// The [target](JobSpec::target) that was tried last.
    pub target: PartitionName,
    /// The last reason that any partition or QOS gave.
    pub reason: Reason,
}

impl Trial {
    /// Takes the reason of the choice that has accepted the job, if any has.
    fn conclude(&mut self, accepted: Option<Reason>) {
        match accepted {
            Some(down @ Reason::PartitionDown) => (self.verdict, self.reason) = (Ok(down), down),
            Some(reason) => self.verdict = Ok(reason),
            None if self.nodes.is_none() => self.reason = Reason::PartitionConfig,
            None => {}
        }
    }
}

impl Cluster {
    /// Whether the test of a new job can afford to sum the usage of all running jobs.
    pub fn sums_usage_at_submission(&self) -> bool {
        self.associations().len() <= SUMMED_RECORDS_MAX
            && self.holding().nth(SUMMED_RECORDS_MAX).is_none()
    }

    pub(crate) fn usage_at_submission(&self, at: Time) -> LimitUsage<'_> {
        match self.enforces_limits() && self.sums_usage_at_submission() {
            true => LimitUsage::new(self, at),
            false => LimitUsage::idle(self),
        }
    }

    /// The limit on jobs or wall time that a request exceeds whatever else runs.
    pub(crate) fn limit_in_isolation(
        &self,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> Option<Reason> {
        let is_cheap = self.enforces_limits() && self.associations().len() <= SUMMED_RECORDS_MAX;
        let usage = is_cheap.then(|| LimitUsage::idle(self))?;
        Some(usage.of_job(spec, partition, spec.time_limit).before_selection(false)?.reason)
    }

    /// The first limit that a request exceeds with its estimated TRES. Many running jobs are not
    /// counted, and with many associations there is no result.
    pub(crate) fn expected_limit(
        &self,
        at: Time,
        spec: &JobSpec,
        partition: &PartitionName,
    ) -> Option<Reason> {
        let is_cheap = self.enforces_limits() && self.associations().len() <= SUMMED_RECORDS_MAX;
        let usage = is_cheap.then(|| self.usage_at_submission(at))?;
        let limits = usage.of_job(spec, partition, spec.time_limit);
        let on_tres = || limits.with(|| self.estimated_tres(spec), |_| true, true);
        let found = limits.before_selection(false).or_else(|| limits.on_node_count());
        Some(found.or_else(on_tres)?.reason)
    }

    /// Tests a request that [`Self::would_accept`] has returned.
    pub fn test_submission(
        &self,
        at: Time,
        spec: &JobSpec,
        usage: &LimitUsage<'_>,
        select: Select<'_>,
    ) -> Trial {
        let mode = self.settings.enforce_part_limits;
        let mut trial = Trial {
            verdict: Ok(Reason::PartitionConfig),
            nodes: None,
            target: PartitionName::from(""),
            reason: Reason::None,
        };
        let (partitions, under_each_qos) = (self.by_tier(&spec.partitions), spec.under_each_qos());
        let (mut accepted, mut last, mut is_down) = (None, spec, false);
        for (conf, spec) in
            partitions.iter().flat_map(|conf| under_each_qos.iter().map(move |spec| (conf, spec)))
        {
            let limit = self.reason_in(spec, conf);
            (trial.target, last, is_down) =
                (spec.target(&conf.name), spec, limit == Some(Reason::PartitionDown));
            match limit {
                Some(Reason::PartitionConfig | Reason::PartitionNodeLimit) => continue,
                Some(_) if mode == EnforcePartLimits::Any => continue,
                _ => {}
            }
            trial.verdict = match self.obstacle(at, spec, conf, usage) {
                Some(reason) => Ok(reason),
                None => self.select_within_limits(spec, conf, usage, select).map(|nodes| {
                    let (reason, nodes) = self.node_shortage(at, spec, conf, nodes);
                    trial.nodes = Some(nodes);
                    reason
                }),
            };
            if trial.verdict.is_err() && spec.immediate && limit.is_none() {
                // Unlike a test, a real selection goes on to the limits on TRES.
                trial.verdict = self.expected_limit(at, spec, &conf.name).map_or(trial.verdict, Ok);
            }
            let Ok(reason) = trial.verdict else { continue };
            let clears_limit = trial.reason.is_limit() && self.version() >= CLUSTER_VERSION_DETAILS;
            if reason != Reason::PartitionConfig && (reason != Reason::None || clears_limit) {
                trial.reason = reason;
            }
            match reason {
                Reason::PartitionConfig | Reason::QosNotAllowed | Reason::AccountNotAllowed => {}
                Reason::Resources if accepted.is_none() && !spec.immediate => break,
                Reason::Resources => {}
                _ => {
                    accepted =
                        Some(limit.filter(|_| is_down && reason == Reason::None).unwrap_or(reason));
                    if mode != EnforcePartLimits::All || spec.immediate {
                        break;
                    }
                }
            }
        }
        trial.conclude(accepted.or(is_down.then_some(Reason::PartitionDown)));
        if let (Ok(Reason::None), Some(conf), false) =
            (&trial.verdict, partitions.last(), spec.immediate)
        {
            // Sorting the list leaves the job in its last partition (`rebuild_job_part_list`).
            trial.target = last.target(&conf.name);
        }
        trial
    }

    /// The cause that keeps a request from reaching node selection (`select_nodes`).
    fn obstacle(
        &self,
        at: Time,
        spec: &JobSpec,
        conf: &PartitionConf,
        usage: &LimitUsage<'_>,
    ) -> Option<Reason> {
        let limits =
            self.enforces_limits().then(|| usage.of_job(spec, &conf.name, spec.time_limit));
        if let Some(violation) = limits.as_ref().and_then(|limits| limits.before_selection(false)) {
            return Some(violation.reason);
        }
        if let Some(reason) = self.list_reason(spec, conf) {
            return Some(reason);
        }
        if spec.priority == Some(0) {
            return Some(Reason::HeldUser);
        }
        let own = spec.requests.reservation.as_deref().and_then(|name| self.reservation(name));
        if own.is_some_and(|own| {
            own.start > at && !own.has(FLEX) && self.reservation_admits(own, spec, &conf.name)
        }) {
            return Some(Reason::Reservation);
        }
        let is_maintenance = |one: &Reservation| {
            one.has(ALL_NODES) && one.has(MAINT) && own.is_some_and(|own| own.name != one.name)
        };
        if self.version() >= CLUSTER_VERSION_DETAILS
            && self.reservations_during(at, spec, conf).any(is_maintenance)
        {
            // Slurm counts that as busy nodes.
            return Some(Reason::Resources);
        }
        let named = spec.nodes_required.iter().filter(|_| !spec.chooses_among_nodes());
        let mut required = named.filter_map(|name| self.node(name)).peekable();
        if required.clone().any(|node| !self.has_member(&conf.name, node)) {
            return None;
        }
        if let Some(violation) = limits.and_then(|limits| limits.on_node_count()) {
            return Some(violation.reason);
        }
        required.peek()?;
        let is_available = self.availability(at, spec, conf);
        let lacks_one = required
            .any(|node| if own.is_some() { !node.is_usable() } else { !is_available(node) });
        lacks_one.then(|| self.unavailability(at, spec, conf))
    }

    /// Selects no more nodes than the partition, the association and the QOS allow (`get_node_cnts`).
    fn select_within_limits(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
        usage: &LimitUsage<'_>,
        select: Select<'_>,
    ) -> Result<usize, Refusal> {
        let of_limits = self.enforces_limits().then(|| usage.nodes_max(spec, &conf.name)).flatten();
        let of_limits = of_limits.and_then(|most| u32::try_from(most).ok()).unwrap_or(u32::MAX);
        let most = self.exemptions(spec).nodes_max(conf).or(u32::MAX).min(of_limits);
        let nodes = select(spec, conf)?;
        if nodes <= most as usize || spec.size.nodes_min > most {
            return Ok(nodes);
        }
        let mut narrower = spec.clone();
        narrower.size.nodes_max = Some(most);
        select(&narrower, conf)
    }

    /// Whether `count` nodes are available and not allocated exclusively, as a pending reason. A job
    /// with a range of nodes may take fewer, so this also returns their number.
    fn node_shortage(
        &self,
        at: Time,
        spec: &JobSpec,
        conf: &PartitionConf,
        count: usize,
    ) -> (Reason, usize) {
        let is_available = self.availability(at, spec, conf);
        let suits = self.suitability(spec);
        let names =
            if spec.nodes_required.len() >= count { &spec.nodes_required } else { &conf.nodes };
        let available = names
            .iter()
            .filter_map(|name| self.node(name))
            .filter(|node| is_available(node))
            .filter(|node| suits(node));
        let needs_idle = spec.sharing == Some(Sharing::Exclusive)
            && self.settings.preemption.kind == crate::PreemptType::None;
        let is_open = |node: &&Node| {
            let used = self.node_use(&node.conf.name);
            used.whole_node_jobs == 0 && !(needs_idle && used.jobs > 0)
        };
        let least =
            if spec.size.nodes_max.is_some() { spec.size.nodes_min as usize } else { count };
        match available.clone().filter(is_open).take(count).count() {
            open if open >= least => (Reason::None, open),
            _ if available.clone().all(|node| is_open(&node)) => {
                (self.unavailability(at, spec, conf), count)
            }
            _ => (Reason::Resources, count),
        }
    }

    /// A [`Select`] that selects no cores: a request gets its minimum, if as many nodes suit it.
    pub(crate) fn select_roughly(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
    ) -> Result<usize, Refusal> {
        let least = spec.size.nodes_min as usize;
        if self.version() < CLUSTER_VERSION_DETAILS {
            return Ok(least);
        }
        let suits = self.suitability(spec);
        let members = conf.nodes.iter().filter_map(|name| self.node(name));
        match members.filter(|node| suits(node)).take(least).count() == least {
            true => Ok(least),
            false => Err(Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE.into()),
        }
    }

    /// Returns the test for a node that has the features and the kinds of GRES of a request.
    fn suitability(&self, spec: &JobSpec) -> impl Fn(&Node) -> bool {
        let features = spec.features.as_deref().and_then(Constraint::parse).and_then(|it| it.each);
        let gres = crate::shape::request::gres_requests(spec);
        let (rules, is_external) = (self.feature_rules_for(spec), spec.is_external());
        move |node| {
            let changes =
                |each| rules.is_some_and(|it| self.feature_change((each, it), node).is_some());
            features
                .as_ref()
                .is_none_or(|each| each.met_by(node.features_active()) || changes(each))
                && (is_external || !node.is_external())
                && gres
                    .iter()
                    .all(|it| self.gres_of(&node.conf.name).iter().any(|part| part.name == it.name))
        }
    }

    /// Returns the test for a node that is in service, and that reservations leave to a request.
    fn availability(
        &self,
        at: Time,
        spec: &JobSpec,
        conf: &PartitionConf,
    ) -> impl Fn(&Node) -> bool + use<> {
        let limit = spec.time_limit.unwrap_or(conf.time_max);
        let mut bounds =
            crate::node_bounds(self.reservations(), spec, limit, at).unwrap_or_default();
        bounds.exclude_magnetic(self.reservations(), spec, at);
        move |node| node.is_usable() && bounds.allow(&node.conf.name)
    }

    /// Nodes count as busy, and not as unavailable, if the whole cluster is reserved.
    fn unavailability(&self, at: Time, spec: &JobSpec, conf: &PartitionConf) -> Reason {
        match self.is_cluster_reserved(at, spec, conf) {
            true => Reason::Resources,
            false => Reason::RequiredNodeNotAvailable,
        }
    }

    /// Whether a reservation of all nodes overlaps a job that starts at `at`.
    pub fn is_cluster_reserved(&self, at: Time, spec: &JobSpec, conf: &PartitionConf) -> bool {
        self.reservations_during(at, spec, conf).any(|one| one.has(ALL_NODES))
    }

    fn reservations_during(
        &self,
        at: Time,
        spec: &JobSpec,
        conf: &PartitionConf,
    ) -> impl Iterator<Item = &Reservation> + use<'_> {
        let until = match spec.time_limit.unwrap_or(conf.time_max) {
            Limit::Max(minutes) => at + flurm_base::Span::secs(u64::from(minutes) * 60),
            Limit::Unlimited => Time::MAX,
        };
        self.reservations().filter(move |one| one.overlaps(at, until))
    }

    /// Whether an `--immediate` job is refused, because its test reaches a partition that lacks nodes.
    pub fn lacks_nodes_at_once(&self, at: Time, spec: &JobSpec) -> bool {
        let select = |spec: &JobSpec, conf: &PartitionConf| self.select_roughly(spec, conf);
        let trial = self.test_submission(at, spec, &self.usage_at_submission(at), &select);
        trial.verdict == Ok(Reason::RequiredNodeNotAvailable)
    }
}

impl JobSpec {
    /// The request under each entry of its QOS list.
    fn under_each_qos(&self) -> Vec<Cow<'_, Self>> {
        let under =
            |qos: &str| Cow::Owned(crate::job_spec! { qos: Some(qos.to_owned()), ..self.clone() });
        std::iter::once(Cow::Borrowed(self)).chain(self.qos_choices().skip(1).map(under)).collect()
    }
}
