//! Values that give a field a second meaning.
//!
//! | Field | Value | Meaning |
//! |---|---|---|
//! | [`JobChanges::end`] | Time 0 | `ResetAccrueTime`; no job accepts both |
//! | [`TresChanges::freq`](crate::TresChanges) | `=COUNTS`, then ` FREQUENCY` | A list of `NumNodes` |
//! | [`Start::partition`](crate::Start) | `PARTITION,QOS` | The chosen entry of a QOS list |
//! | [`Job::accrue`](crate::Job) | The last time | The job waits for a place under an accrue limit |
//! | [`Requests::reservations_any`] | One name | A `MAGNETIC` reservation has attracted the job |
//! | [`Reservation::name`] | `=JOB` | It keeps nodes for a restart |
//! | [`JobRecord::priority`] | `u32::MAX` | Unchanged |
//! | [`Batch::script`](crate::Batch) | See `packing::format` | The texts are packed |

use flurm_base::{JobId, Time};

use crate::{JobChanges, JobRecord, JobSpec, PartitionName, Requests, Reservation};

const RESET_ACCRUAL: Time = Time::EPOCH;
pub(crate) const NOT_ACCRUING: Time = Time::MAX;

impl JobChanges {
    /// Adds `ResetAccrueTime`, unless the update has an `EndTime`.
    pub fn reset_accrual(&mut self) {
        self.end.get_or_insert(RESET_ACCRUAL);
    }

    pub(crate) fn resets_accrual(&self) -> bool {
        self.end == Some(RESET_ACCRUAL)
    }

    /// Adds the only node counts that the job accepts, in front of any `TresFreq`.
    pub fn set_node_counts(&mut self, counts: &str) {
        let frequency = self.tres.freq.take().map(|text| format!(" {text}")).unwrap_or_default();
        self.tres.freq = Some(format!("={counts}{frequency}"));
    }

    /// The list given to [`Self::set_node_counts`].
    pub fn node_counts(&self) -> Option<&str> {
        Some(self.counts_and_frequency()?.0)
    }

    /// The node counts of an update that has a list, and its `TresFreq`.
    pub(crate) fn counts_and_frequency(&self) -> Option<(&str, Option<&str>)> {
        let mut fields = self.tres.freq.as_deref()?.strip_prefix('=')?.splitn(2, ' ');
        Some((fields.next()?, fields.next()))
    }
}

impl JobSpec {
    /// The value of [`Start::partition`](crate::Start) that starts this request in `partition`.
    pub fn target(&self, partition: &PartitionName) -> PartitionName {
        match self.qos_list().and(self.qos.as_deref()) {
            Some(qos) => PartitionName::from(format!("{partition},{qos}").as_str()),
            None => partition.clone(),
        }
    }

    /// Splits a [`Self::target`] into the partition and the chosen QOS.
    pub fn split_target<'t>(&self, target: &'t str) -> (&'t str, Option<&'t str>) {
        let parts = target.rsplit_once(',').filter(|_| self.qos_list().is_some());
        let listed = parts.filter(|(_, qos)| self.qos_choices().any(|own| own == *qos));
        listed.map_or((target, None), |(partition, qos)| (partition, Some(qos)))
    }

    /// The partition and the entry of a QOS list that were tried last.
    pub(crate) fn last_choice(&self) -> Option<(&str, Option<&str>)> {
        Some(self.split_target(self.requests.details.last_tried.as_ref()?))
    }
}

impl Requests {
    /// Puts a job that requested no reservation into a `MAGNETIC` one, for one attempt.
    pub fn attract(&mut self, name: &str) {
        self.reservation = Some(name.to_owned());
        self.reservations_any = vec![name.to_owned()];
    }

    /// Whether the reservation was set by [`Self::attract`]: a requested list never has one entry.
    pub fn is_attracted(&self) -> bool {
        self.reservations_any.len() == 1
    }
}

impl Reservation {
    pub(crate) fn name_for_restart(job: JobId) -> String {
        format!("={job}")
    }

    /// Whether this is one of [`Cluster::restart_reservations`](crate::Cluster).
    pub fn is_for_restart(&self) -> bool {
        self.name.starts_with('=')
    }

    /// Whether it keeps nodes for the restart of this job.
    pub fn is_for_restart_of(&self, spec: &JobSpec) -> bool {
        let owner = || Some(spec.requests.details.kept_nodes.as_ref()?.job.0);
        self.name
            .strip_prefix('=')
            .and_then(|id| id.parse().ok())
            .is_some_and(|id| owner() == Some(id))
    }
}

impl JobRecord {
    /// In place of a priority: the record updates one from slurmctld, whose priority and requested
    /// CPUs stay. No job has this priority.
    pub const STORED_PRIORITY: u32 = u32::MAX;
}

#[test]
fn every_sentinel_survives_a_round_trip() {
    let mut changes = JobChanges::default();
    changes.tres.freq = Some("gpu:low".into());
    changes.set_node_counts("2,4");
    changes.reset_accrual();
    assert_eq!(
        (changes.end, changes.tres.freq.as_deref()),
        (Some(Time::EPOCH), Some("=2,4 gpu:low"))
    );
    let (counts, frequency) = changes.counts_and_frequency().unwrap();
    assert_eq!((changes.resets_accrual(), counts, frequency), (true, "2,4", Some("gpu:low")));

    let mut spec = crate::job_spec! { qos: Some("low".into()), ..JobSpec::default() };
    let kept = crate::job::details::KeptNodes {
        job: JobId(7),
        until: Time::from_micros(1),
        nodes: "n1".into(),
    };
    spec.requests.details.set_qos_list(Some("high,low".into()));
    spec.requests.details.set_kept_nodes(Some(kept.into()));
    assert_eq!(spec.target(&"a,b".into()).as_str(), "a,b,low");
    assert_eq!(spec.split_target("a,b,low"), ("a,b", Some("low")));
    assert_eq!(spec.split_target("a,b"), ("a,b", None));

    let named = |id| Reservation {
        name: Reservation::name_for_restart(JobId(id)),
        ..Reservation::default()
    };
    assert!(named(7).is_for_restart_of(&spec) && !named(8).is_for_restart_of(&spec));
    spec.requests.attract("r");
    assert!(spec.requests.is_attracted() && spec.requests.reservations().eq(["r"]));
    const { assert!(JobRecord::STORED_PRIORITY > crate::cluster::apply::PRIORITY_MAX) };
}
