//! Tests of derivation, retention and cursors.

use flurm_base::{JobId, Time};
use flurm_ctld::Identity;
use flurm_model::{
    Actor, ArrayRequest, Batch as Script, Cluster, Command, Config, JobChanges, JobSpec,
    NodeChanges, NodeConf, NodeStateChange, Operation, PartitionConf, PartitionState,
    PriorityChange, Reply, TaskAct, TaskSet, job_spec,
};

use super::*;
use crate::new_cluster;

const ALICE: u32 = 1000;
const BY: Actor = Actor { uid: 0, privileged: true };
const AT: Time = Time::from_secs(1_000_000);
const SIGKILL: u16 = 9;

fn reader(uid: u32, private_data: u16) -> Reader<'static> {
    Reader { identity: Identity { uid, gid: uid }, user: None, private_data }
}

struct Replica {
    cluster: Cluster,
    log: EventLog,
    index: u64,
}

impl Default for Replica {
    fn default() -> Self {
        Self { cluster: new_cluster(), log: EventLog::default(), index: 0 }
    }
}

impl Replica {
    fn apply(&mut self, commands: &[Command]) {
        for command in commands {
            self.index += 1;
            let applied = self.cluster.apply(command);
            assert!(!matches!(applied.reply, Reply::Refused(_)), "{:?}", applied.reply);
            self.log.applied(self.index, command, &applied.events, &self.cluster);
        }
    }

    fn restart(&mut self) {
        self.cluster = Cluster::restore(&self.cluster.snapshot()).unwrap();
        self.log.restored(&self.cluster);
        self.log.restored_at(self.index);
    }

    fn read(&self, since: Since, limit: usize) -> Result<Batch, EventsError> {
        self.log.read(since, limit, 0, reader(0, 0), &self.cluster)
    }

    fn events(&self, since: Since) -> Vec<Event> {
        self.read(since, usize::MAX).unwrap().events(&Selection::default()).collect()
    }
}

fn configure(nodes: &[&str], state: PartitionState) -> Command {
    let node = |name: &&str| NodeConf { name: (*name).into(), ..NodeConf::default() };
    let partition = PartitionConf {
        name: "main".into(),
        is_default: true,
        state,
        nodes: nodes.iter().map(|name| (*name).into()).collect(),
        ..PartitionConf::default()
    };
    let (nodes, partitions) = (nodes.iter().map(node).collect(), vec![partition]);
    Operation::configure(Box::new(Config { nodes, partitions, ..Config::default() })).at(AT)
}

fn tasks(text: &str) -> TaskSet {
    TaskSet::parse(text, 1_000).unwrap()
}

fn submit(name: &str, array: Option<&str>) -> Command {
    let array =
        array.map(|text| Box::new(ArrayRequest { tasks: tasks(text), running_max: None, step: 1 }));
    let batch = Some(Script::default().into());
    let spec = job_spec! { name: name.to_owned(), uid: ALICE, batch, array, ..JobSpec::default() };
    Operation::submit(None, BY, Box::new(spec)).at(AT)
}

fn on_tasks(selected: Option<&str>, act: TaskAct) -> Command {
    Operation::OfTasks { by: BY, array: JobId(1), tasks: selected.map(tasks), act }.at(AT)
}

fn priority(change: PriorityChange) -> TaskAct {
    TaskAct::Update(Box::new(JobChanges { priority: Some(change), ..JobChanges::default() }))
}

fn commands() -> Vec<Command> {
    let (state, reason) = (Some(NodeStateChange::Drain), Some("fan".to_owned()));
    let changes = Box::new(NodeChanges { state, reason, ..NodeChanges::default() });
    let drain = Operation::UpdateNode { node: "n1".into(), by: BY, changes }.at(AT);
    vec![
        configure(&["n1", "n2"], PartitionState::Up),
        submit("sweep", Some("1-5")),
        on_tasks(None, priority(PriorityChange::Hold { as_user: false })),
        on_tasks(Some("1-2"), priority(PriorityChange::Release)),
        on_tasks(Some("3"), TaskAct::Kill { signal: SIGKILL, flags: 0 }),
        drain.clone(),
        drain,
        configure(&["n1", "n3"], PartitionState::Down),
        on_tasks(Some("2"), TaskAct::Kill { signal: SIGKILL, flags: 0 }),
    ]
}

fn replica() -> Replica {
    let mut replica = Replica::default();
    replica.apply(&commands());
    replica
}

fn summary(events: &[Event]) -> Vec<String> {
    let line = |event: &Event| {
        let subject = event.job.as_ref().or(event.node.as_ref()).or(event.partition.as_ref());
        format!("{} {}", event.kind, subject.map_or("-", String::as_str))
    };
    events.iter().map(line).collect()
}

#[test]
fn each_change_yields_one_event() {
    let expected = [
        "config.changed -",
        "node.changed n1",
        "node.changed n2",
        "partition.changed main",
        "job.submitted 1_[1-5]",
        "job.held 1_[1-5]",
        "job.released 1_1",
        "job.released 1_2",
        "job.changed 1_[3-5]",
        "job.changed 1_[4-5]",
        "node.changed n1",
        "config.changed -",
        "node.changed n3",
        "node.removed n2",
        "partition.changed main",
        "job.finished 1_2",
    ];
    assert_eq!(summary(&replica().events(Since::Oldest)), expected);
}

#[test]
fn a_snapshot_at_any_entry_changes_no_later_event() {
    let (all, commands) = (replica().events(Since::Oldest), commands());
    for cut in 1..commands.len() {
        let mut restarted = Replica::default();
        restarted.apply(&commands[..cut]);
        let before = restarted.events(Since::Oldest);
        let end = restarted.read(Since::Now, 0).unwrap().cursor;
        restarted.restart();
        restarted.apply(&commands[cut..]);
        assert_eq!(restarted.events(Since::Cursor(end)), all[before.len()..], "{cut}");
        let behind = Since::Cursor(before[before.len() - 2].cursor);
        assert!(matches!(restarted.read(behind, 1), Err(EventsError::Expired(_))), "{cut}");
    }
}

#[test]
fn every_cursor_resumes_with_the_next_event() {
    let replica = replica();
    let all = replica.events(Since::Oldest);
    for (at, event) in all.iter().enumerate() {
        let since: Since = event.cursor.to_string().parse().unwrap();
        assert_eq!(replica.events(since), all[at + 1..]);
        let one = replica.read(since, 1).unwrap();
        assert_eq!(one.cursor, all.get(at + 1).unwrap_or(event).cursor);
    }
}

#[test]
fn a_cursor_expires_exactly_when_its_next_event_is_dropped() {
    let all = replica().events(Since::Oldest);
    for (events_max, bytes_max) in [(1, BYTES_MAX), (4, BYTES_MAX), (9, BYTES_MAX), (99, 700)] {
        let log = EventLog::with_limits(events_max, bytes_max);
        let mut small = Replica { log, ..Replica::default() };
        small.apply(&commands());
        let (kept, bytes) = small.log.size();
        assert!(kept <= events_max && kept < all.len() && bytes < bytes_max + 400);
        let last_dropped = all.len() - kept - 1;
        assert_eq!(small.events(Since::Cursor(all[last_dropped].cursor)), all[last_dropped + 1..]);
        let older = Since::Cursor(all[last_dropped - 1].cursor);
        assert!(matches!(small.read(older, 1), Err(EventsError::Expired(_))));
    }
}

#[test]
fn the_byte_limit_admits_as_many_ordinary_events_as_the_count_does() {
    assert!(size_of::<record::Record>() <= 96);
    let mut replica = replica();
    let (_, before) = replica.log.size();
    replica.apply(&[submit("an-ordinary-name", None)]);
    assert!((replica.log.size().1 - before) * 400_000 < BYTES_MAX);
}

#[test]
fn cursors_of_other_logs_and_malformed_ones_are_refused() {
    let replica = replica();
    let id = replica.cluster.cluster_id();
    for text in [format!("{}-0-2-0", id + 1), format!("{id}-7-2-0"), format!("{id}-0-99-0")] {
        assert!(matches!(replica.read(text.parse().unwrap(), 1), Err(EventsError::Foreign(_))));
    }
    for text in ["", "7", "1-2-3", "1-2-3-4-5", "1-2--3", "1-2-3-99999999999", &"é".repeat(99)] {
        assert!(matches!(text.parse::<Since>(), Err(EventsError::Invalid(_))), "{text}");
    }
}

#[test]
fn private_data_hides_events_but_not_progress() {
    let replica = replica();
    let read =
        |uid, bits| replica.log.read(Since::Oldest, 99, 0, reader(uid, bits), &replica.cluster);
    let count = |uid, bits| read(uid, bits).unwrap().events(&Selection::default()).count();
    assert_eq!([count(7, 0), count(7, 1), count(7, 3), count(7, 7)], [16, 9, 4, 2]);
    assert_eq!([count(ALICE, 7), count(0, 7)], [9, 16]);
    assert_eq!(read(7, 7).unwrap().cursor, read(0, 0).unwrap().cursor);
    assert_eq!(replica.log.job_history(JobId(3), 9, reader(7, 1), &replica.cluster), []);
}

#[test]
fn a_task_has_the_submission_of_its_array() {
    let replica = replica();
    let history = replica.log.job_history(JobId(3), 9, reader(ALICE, 1), &replica.cluster);
    assert_eq!(
        summary(&history),
        ["job.submitted 1_[1-5]", "job.released 1_2", "job.finished 1_2"]
    );
}

#[test]
fn filters_combine() {
    let batch = replica().read(Since::Oldest, 99).unwrap();
    let select = |lists: [&str; 4]| {
        let [jobs, users, nodes, types] = lists.map(|it| (!it.is_empty()).then(|| it.to_owned()));
        let selection = Filter { jobs, users, nodes, types }.validate().ok()?;
        Some(summary(&batch.events(&selection).collect::<Vec<Event>>()).join(", "))
    };
    assert_eq!(select(["1_1", "1000", "", "job.released"]).unwrap(), "job.released 1_1");
    assert_eq!(select(["1", "", "", "job.finished,node"]).unwrap(), "job.finished 1_2");
    assert_eq!(select(["", "", "n[3-9]", ""]).unwrap(), "node.changed n3");
    assert_eq!(select(["", "bob", "", ""]).unwrap(), "");
    for lists in [["1,", "", "", ""], ["", "", "n[1-999999]", ""], ["", "", "", "job.fin"]] {
        assert_eq!(select(lists), None);
    }
}

#[test]
fn a_name_cannot_break_a_line_or_forge_a_field() {
    let mut replica = replica();
    replica.apply(&[submit("a\n\x1b[2J\u{202e}\" State=X", None)]);
    let line = replica.events(Since::Oldest).pop().unwrap().to_string();
    assert!(line.starts_with("1970-01-12T13:46:40.000000Z "), "{line}");
    assert!(line.ends_with(r#" JobName="a\n\u{1b}[2J\u{202e}\" State=X""#), "{line}");
}
