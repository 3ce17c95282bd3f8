//! Filters listings by `PrivateData` and by hidden or group-restricted partitions.

pub(crate) use flurm_base::slurm::SHOW_ALL;
use flurm_base::slurm::private_data;
use flurm_model::{Cluster, Errno, Job, Partition, Refusal, Reservation};

use crate::access::identity::Identity;
use crate::request::Request;

/// The parts of the cluster that one caller may see.
#[derive(Clone, Copy)]
pub struct Visibility<'a> {
    cluster: &'a Cluster,
    caller: Identity,
    /// The caller's name and gids, if they were looked up.
    user: Option<&'a (String, Vec<u32>)>,
    /// The caller's group names, if any partition sets `AllowGroups`.
    groups: &'a [String],
    private_data: u16,
}

impl<'a> Visibility<'a> {
    /// Returns the visibility for the sender of `request`.
    pub(crate) fn of(request: &'a Request<'_>, cluster: &'a Cluster) -> Self {
        let (user, groups) = (request.user.as_ref(), &request.group_names[..]);
        Self::new(cluster, request.identity, user, groups, request.private_data)
    }

    /// Returns the visibility for `caller`. The other arguments are those of [`Request`].
    pub fn new(
        cluster: &'a Cluster,
        caller: Identity,
        user: Option<&'a (String, Vec<u32>)>,
        groups: &'a [String],
        private_data: u16,
    ) -> Self {
        let private_data = if caller.is_operator(cluster.settings()) { 0 } else { private_data };
        Self { cluster, caller, user, groups, private_data }
    }

    /// Whether `PrivateData=jobs` applies to the caller.
    pub fn restricts_jobs(self) -> bool {
        self.private_data & private_data::JOBS != 0
    }

    /// Returns the caller's uid if only their own jobs are visible.
    pub(crate) fn only_owner(self) -> Option<u32> {
        let (settings, uid) = (self.cluster.settings(), self.caller.uid);
        let mut accounts = settings.accounting.rights.coordinators.keys();
        let is_alone = self.restricts_jobs()
            && !settings.mcs.shown
            && !accounts.any(|account| settings.accounting.coordinates(uid, account));
        is_alone.then_some(uid)
    }

    /// Whether the job is visible. With `PrivateData=jobs` that takes its owner, or else an account
    /// coordinator or, with `MCSParameters=privatedata`, a user of its label
    /// (`_hide_job_user_rec`).
    pub fn job(self, job: &Job) -> bool {
        let spec = &job.spec;
        self.job_of(spec.uid, spec.account.as_deref(), spec.requests.mcs_label.as_deref())
    }

    /// Like [`Self::job`], from the job's owner, account and MCS label.
    pub fn job_of(self, uid: u32, account: Option<&str>, label: Option<&str>) -> bool {
        let settings = self.cluster.settings();
        if self.private_data & private_data::JOBS == 0 || uid == self.caller.uid {
            return true;
        }
        if !settings.mcs.shown {
            let coordinates = |account| settings.accounting.coordinates(self.caller.uid, account);
            return account.is_some_and(coordinates);
        }
        self.cluster.may_have_label(self.caller.uid, self.user, label)
    }

    /// Whether the job appears in a general listing: one of its partitions must be listed too,
    /// unless all were removed.
    pub fn lists_job(self, job: &Job, show_flags: u16) -> bool {
        let known = job.partitions.iter().filter_map(|name| self.cluster.partition(name));
        let mut partitions = known.peekable();
        let open = partitions.peek().is_none()
            || partitions.any(|partition| self.lists_partition(partition, show_flags));
        open && self.job(job)
    }

    /// Whether a partition is listed: not hidden ones, nor those of other groups (`_part_is_visible`).
    pub fn lists_partition(self, partition: &Partition, show_flags: u16) -> bool {
        let all = show_flags & SHOW_ALL != 0 || self.caller.is_operator(self.cluster.settings());
        let allowed = &partition.conf.allow_groups;
        let in_group = allowed.is_empty() || self.groups.iter().any(|name| allowed.contains(name));
        all || !partition.conf.hidden && in_group
    }

    /// Enforces `PrivateData=nodes`.
    pub fn nodes(self) -> Result<(), Refusal> {
        self.open(private_data::NODES)
    }

    /// Enforces `PrivateData=partitions`.
    pub fn partitions(self) -> Result<(), Refusal> {
        self.open(private_data::PARTITIONS)
    }

    /// Whether a reservation is listed. With `PrivateData=reservations`, only its users see it.
    pub fn reservation(self, reservation: &Reservation) -> bool {
        let is_user = |(name, gids): &(String, Vec<u32>)| {
            self.cluster.is_reservation_user(reservation, name, gids)
        };
        self.private_data & private_data::RESERVATIONS == 0 || self.user.is_some_and(is_user)
    }

    /// Whether the usage of an association is visible. `user` is empty for an account. With
    /// `PrivateData=usage`, callers see their own and those of the accounts that they coordinate.
    pub fn usage(self, user: &str, account: &str) -> bool {
        let accounting = &self.cluster.settings().accounting;
        self.private_data & private_data::USAGE == 0
            || accounting.uids.get(user) == Some(&self.caller.uid)
            || accounting.coordinates(self.caller.uid, account)
    }

    /// Whether a user's record may be seen.
    pub(crate) fn user(self, name: &str) -> bool {
        let known = &self.cluster.settings().accounting.uids;
        self.private_data & private_data::USERS == 0 || known.get(name) == Some(&self.caller.uid)
    }

    fn open(self, what: u16) -> Result<(), Refusal> {
        if self.private_data & what == 0 { Ok(()) } else { Err(Errno::ESLURM_ACCESS_DENIED.into()) }
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;
    use flurm_model::{
        Actor, Config, JobSpec, Operation, PartitionConf, PartitionName, Settings, job_spec,
    };
    use flurm_wire::Message;
    use flurm_wire::messages::{JobInfoRequest, JobStateRequest, JobUserInfoRequest};

    use super::*;
    use crate::test_support::request_from;
    use crate::{Action, Request, answer};

    const SLURM_UID: u32 = 64_030;
    const ALICE: u32 = 1000;
    const BOB: u32 = 1001;

    /// Alice and Bob have a job each in the open partition, and Bob one in the hidden one.
    fn cluster() -> Cluster {
        let open = PartitionConf { name: PartitionName::from("open"), ..PartitionConf::default() };
        let open = PartitionConf { is_default: true, ..open };
        let cellar =
            PartitionConf { name: PartitionName::from("cellar"), ..PartitionConf::default() };
        let cellar = PartitionConf { hidden: true, ..cellar };
        let settings = Settings { slurm_uid: SLURM_UID, ..Settings::default() };
        let config = Config {
            settings,
            nodes: Vec::new(),
            partitions: vec![open, cellar],
            ..Config::default()
        };
        let mut cluster = crate::test_support::new_cluster();
        let at = Time::from_secs(1);
        cluster.apply(&Operation::configure(Box::new(config)).at(at));
        for (uid, partition) in [(ALICE, "open"), (BOB, "open"), (BOB, "cellar")] {
            let partitions = vec![PartitionName::from(partition)];
            let spec = Box::new(job_spec! { uid, partitions, ..JobSpec::default() });
            let by = Actor { uid, privileged: false };
            cluster.apply(&Operation::submit(None, by, spec).at(at));
        }
        assert_eq!(cluster.jobs().count(), 3);
        cluster
    }

    fn reply(cluster: &Cluster, uid: u32, private_data: u16, message: &Message) -> Message {
        let request = Request { private_data, ..request_from(uid, message) };
        match answer(&request, cluster, Time::from_secs(2)) {
            Action::Reply(reply) => reply,
            other => panic!("{other:?}"),
        }
    }

    fn job_ids(reply: Message) -> Vec<u32> {
        match reply {
            Message::ResponseJobInfo(info) => info.jobs.iter().map(|job| job.job_id).collect(),
            Message::ResponseJobState(states) => states.jobs.iter().map(|job| job.job_id).collect(),
            other => panic!("{}", other.name()),
        }
    }

    fn listing(show_flags: u16) -> Message {
        Message::RequestJobInfo(JobInfoRequest { show_flags, ..JobInfoRequest::default() })
    }

    #[test]
    fn jobs_of_hidden_partitions_are_listed_on_demand() {
        let cluster = cluster();
        assert_eq!(job_ids(reply(&cluster, BOB, 0, &listing(0))), [1, 2]);
        assert_eq!(job_ids(reply(&cluster, BOB, 0, &listing(SHOW_ALL))), [1, 2, 3]);
        assert_eq!(job_ids(reply(&cluster, SLURM_UID, 0, &listing(0))), [1, 2, 3]);
    }

    #[test]
    fn private_jobs_are_seen_by_their_owner_and_operators() {
        let cluster = cluster();
        let all = listing(SHOW_ALL);
        assert_eq!(job_ids(reply(&cluster, ALICE, private_data::JOBS, &all)), [1]);
        assert_eq!(job_ids(reply(&cluster, BOB, private_data::JOBS, &all)), [2, 3]);
        assert_eq!(job_ids(reply(&cluster, 0, private_data::JOBS, &all)), [1, 2, 3]);
        let of_bob = JobUserInfoRequest { user_id: BOB, ..JobUserInfoRequest::default() };
        let of_bob = Message::RequestJobUserInfo(of_bob);
        assert_eq!(job_ids(reply(&cluster, ALICE, private_data::JOBS, &of_bob)), Vec::<u32>::new());
        assert_eq!(job_ids(reply(&cluster, ALICE, 0, &of_bob)), [2, 3]);
        let states = Message::RequestJobState(JobStateRequest::default());
        assert_eq!(job_ids(reply(&cluster, ALICE, private_data::JOBS, &states)), [1]);
    }

    #[test]
    fn private_nodes_and_partitions_need_an_operator() {
        let cluster = cluster();
        let nodes = Message::RequestNodeInfo(Default::default());
        let partitions = Message::RequestPartitionInfo(Default::default());
        for (what, message) in
            [(private_data::NODES, nodes), (private_data::PARTITIONS, partitions)]
        {
            let of = |uid, bits| reply(&cluster, uid, bits, &message).name();
            assert_eq!(of(ALICE, what), "RESPONSE_SLURM_RC");
            assert_ne!(of(ALICE, private_data::JOBS), "RESPONSE_SLURM_RC");
            assert_ne!(of(SLURM_UID, what), "RESPONSE_SLURM_RC");
        }
    }
}
