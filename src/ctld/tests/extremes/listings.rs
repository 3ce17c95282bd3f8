//! Compares cached and uncached listings with the messages that the handlers build.

use flurm_base::Time;
use flurm_ctld::listing::{self, Cache, Freshness, Poll};
use flurm_ctld::{Action, Request};
use flurm_model::{Actor, Cluster, Command, Config, NodeChanges, NodeStateChange, Operation};
use flurm_wire::messages::{JobInfoRequest, JobQuery, JobUserInfoRequest};
use flurm_wire::{JobRef, Message, Release};

use super::draw::Draw;
use super::leader::{Leader, ROOT, USER};
use super::{requests, sites};

const SHOW_DETAIL: u16 = 2;

/// The state that a controller keeps between listings.
#[derive(Default)]
pub(super) struct Lister {
    cache: Cache,
    /// Release and show flags of the full listing that follows every action.
    variant: Option<(Release, u16)>,
}

impl Lister {
    /// Possibly changes the configuration or a node, then checks a full listing and a random one.
    pub(super) fn check(&mut self, leader: &mut Leader<'_>, draw: &mut Draw<'_>) {
        let variant = || (draw.pick(&Release::ALL), draw.pick(&[0, SHOW_DETAIL]));
        let (release, show_flags) = *self.variant.get_or_insert_with(variant);
        if draw.one_in(6) {
            leader.commit(&administer(leader.cluster(), leader.now(), draw));
        }
        let jobs = leader.jobs(|_| true);
        let job_ids = Some(vec![draw.job(&jobs), draw.job(&jobs)]);
        let mut others = requests::listings();
        others.retain(listing::is_listing);
        let other = match draw.byte() % 6 {
            0 => Message::RequestJobUserInfo(JobUserInfoRequest { user_id: USER, show_flags }),
            1 => {
                let job = JobRef::job(draw.job(&jobs));
                Message::RequestJobInfoSingle(JobQuery { job, show_flags })
            }
            2 => Message::RequestJobInfo(JobInfoRequest {
                show_flags,
                job_ids,
                ..Default::default()
            }),
            _ => others.swap_remove(usize::from(draw.byte()) % others.len()),
        };
        let all = Message::RequestJobInfo(JobInfoRequest { show_flags, ..Default::default() });
        (leader.release, leader.caller) = (release, draw.pick(&[ROOT, USER]));
        let private_data = u16::from(draw.one_in(4));
        for message in [&other, &all] {
            if Message::registered(message.msg_type(), release).is_some() {
                let request = Request { private_data, ..leader.envelope(message) };
                self.compare(&request, leader.cluster(), leader.now(), release);
            }
        }
    }

    fn compare(&mut self, request: &Request<'_>, cluster: &Cluster, now: Time, release: Release) {
        let Action::Reply(expected) = flurm_ctld::answer(request, cluster, now) else {
            panic!("{} has no reply", request.message.name());
        };
        let build = |cache| listing::build(request, cluster, now, None, cache);
        let both = match (build(None), build(Some(&mut self.cache))) {
            (Ok(uncached), Ok(cached)) => [uncached, cached],
            (Err(one), Err(other)) => {
                return assert_eq!(
                    (Message::from(one.clone()), &other.clone().into()),
                    (expected.clone(), &expected)
                );
            }
            _ => panic!("only one way of building {} fails", expected.name()),
        };
        let bytes = expected.to_bytes(release);
        for built in &both {
            assert_eq!((built.msg_type(), built.length()), (expected.msg_type(), bytes.len()));
            assert!(built.to_bytes() == bytes, "{} differs", expected.name());
        }
        if let Message::RequestJobInfo(query) = request.message {
            let query = JobInfoRequest { last_update: now.into(), ..query.clone() };
            let message = &Message::RequestJobInfo(query);
            let poll = Poll::of(&Request { message, ..request.clone() }).expect("a last_update");
            let mut sent = Freshness::default();
            // The first second of a digest is not trusted.
            assert!(!sent.is_current(poll, &both[0], Time::from_micros(now.micros() - 1_000_000)));
            assert_eq!(both.map(|built| sent.is_current(poll, &built, now)), [false, true]);
        }
    }
}

/// Returns a command that changes job records without touching a job.
fn administer(cluster: &Cluster, at: Time, draw: &mut Draw<'_>) -> Command {
    let by = Actor { uid: ROOT, privileged: true };
    let node = draw.pick(&["n1", "n2", "n5"]).into();
    match draw.byte() % 5 {
        0 => {
            let Config { mut settings, mut nodes, partitions, .. } = sites::config(draw.byte());
            settings.requeue_default = draw.one_in(2);
            nodes.rotate_left(usize::from(draw.byte() % 3));
            nodes.truncate(draw.pick(&[5, 6]));
            let config = Config { settings, nodes, partitions, by_order: true };
            Operation::configure(config.into()).at(at)
        }
        1 => {
            let main = cluster.partition("main").expect("every site has this partition");
            let mut partition = Box::new((*main.conf).clone());
            partition.hidden = draw.one_in(2);
            partition.billing_weights = Some(format!("CPU={}", draw.byte()));
            Operation::UpdatePartition { by, create: false, partition }.at(at)
        }
        _ => {
            let states = [NodeStateChange::Drain, NodeStateChange::Down, NodeStateChange::Resume];
            let (state, reason) = (Some(draw.pick(&states)), Some("test".to_owned()));
            let changes = NodeChanges { state, reason, ..NodeChanges::default() };
            Operation::UpdateNode { node, by, changes: changes.into() }.at(at)
        }
    }
}
