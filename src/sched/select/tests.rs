//! Property tests of node selection against exhaustive search.

use std::collections::BTreeMap;

use flurm_base::{JobId, Time};
use flurm_model::{
    Actor, Cluster, Config, GresPart, JobSpec, Memory, NodeConf, NodeFacts, NodeName, Operation,
    PartitionConf, Reply, Sharing, Size, job_spec,
};
use proptest::prelude::*;

use crate::feasible;
use crate::plan;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::test_support::{add_job, change_node, cluster, new_state};
use crate::{
    Backlog, FullPass, JobView, NodeView, Plan, Policy, SampleSizes, Snapshot, idle_node_count,
};

/// A random job: tasks, CPUs per task, memory, node counts, exclusive.
type JobShape = (u32, u16, u8, u32, Option<u32>, bool, Option<u16>);

fn job_shape() -> impl Strategy<Value = JobShape> {
    let nodes = (1u32..4, prop::option::of(0u32..3));
    (1u32..7, 1u16..3, 0u8..4, nodes, any::<u8>(), prop::option::of(1u16..4)).prop_map(
        |(tasks, per, memory, (least, more), coin, per_node)| {
            let most = more.map(|more| least + more);
            (tasks, per, memory, least, most, coin < 25, per_node)
        },
    )
}

fn snapshot() -> impl Strategy<Value = Snapshot> {
    let nodes = prop::collection::vec((1u32..5, 0u32..5, any::<bool>(), 1u32..3), 1..5);
    let jobs = prop::collection::vec(job_shape(), 1..6);
    (nodes, jobs).prop_map(|(nodes, jobs)| {
        let cpus: Vec<u32> = nodes.iter().map(|(cpus, ..)| *cpus).collect();
        let mut snapshot = cluster(&cpus);
        for (node, (cpus, used, usable, weight)) in snapshot.nodes.iter_mut().zip(&nodes) {
            node.cpus_used = (*used).min(*cpus);
            node.memory_used_mb = u64::from(node.cpus_used) * 500;
            node.jobs = node.cpus_used;
            node.usable = *usable || *used == 0;
            node.weight = *weight;
        }
        let mut order: Vec<usize> = (0..cpus.len()).collect();
        order.sort_by_key(|at| (snapshot.nodes[*at].weight, *at));
        snapshot.partitions[0].nodes = order;
        for (mut tasks, per, memory, least, most, alone, mut per_node) in jobs {
            // Admission refuses fewer tasks than nodes.
            tasks = tasks.max(least);
            // See `contradictory_task_counts_are_treated_as_in_slurm`.
            per_node = per_node.filter(|each| match u32::from(*each) {
                each if tasks == 1 => each == 1,
                each => !(alone && most == Some(1) && each < tasks),
            });
            add_job(&mut snapshot, tasks, |_, spec| {
                spec.size.cpus_per_task = Some(per);
                spec.size.cpus_min = tasks * u32::from(per);
                spec.size.tasks_per_node = per_node;
                spec.size.memory = match memory {
                    0 => None,
                    1 => Some(Memory::PerCpu(700)),
                    2 => Some(Memory::PerNode(1_500)),
                    _ => Some(Memory::PerNode(0)),
                };
                (spec.size.nodes_min, spec.size.nodes_max) = (least, most);
                spec.sharing = alone.then_some(Sharing::Exclusive);
            });
        }
        snapshot
    })
}

/// Reference check that `tasks` fit on a node. No rounding: these nodes have one thread per core.
fn fits(spec: &JobSpec, node: &NodeView, tasks: u32) -> bool {
    let alone = spec.sharing.is_some();
    if node.whole_node_taken || (alone && node.jobs > 0) {
        return false;
    }
    let each = u32::from(spec.size.cpus_per_task.unwrap_or(1));
    // A multi-task job needs CPUs for `--ntasks-per-node` tasks on every node.
    let many = spec.size.tasks.is_some_and(|all| all > 1);
    let room = spec.size.tasks_per_node.filter(|_| many).map_or(0, u32::from);
    let needed = tasks.max(room) * each;
    let cpus = if alone { node.cpus } else { needed };
    let memory = spec.size.memory.map_or(node.memory_mb, |memory| match memory {
        Memory::PerNode(0) => node.memory_mb,
        Memory::PerNode(mb) => mb,
        Memory::PerCpu(mb) => mb * u64::from(cpus),
    });
    needed <= node.cpus
        && cpus <= node.cpus - node.cpus_used
        && memory <= node.memory_mb - node.memory_used_mb
        && tasks <= spec.size.tasks_per_node.map_or(u32::MAX, u32::from)
}

/// Whether any set of nodes with any spread of the tasks could take the job now.
pub(crate) fn could_start(spec: &JobSpec, nodes: &[NodeView]) -> bool {
    could_start_on(spec, nodes, u32::MAX, u32::MAX)
}

/// Like `could_start`, with at most `count` nodes of at most `weight`.
fn could_start_on(spec: &JobSpec, nodes: &[NodeView], weight: u32, count: u32) -> bool {
    let most = spec.size.nodes_max.unwrap_or(u32::MAX).min(count);
    // Every node of a job has at least one task.
    let tasks = spec.size.tasks.unwrap_or(1).max(spec.size.nodes_min);
    (1u32..1 << nodes.len()).any(|set| {
        let chosen: Vec<&NodeView> = nodes
            .iter()
            .enumerate()
            .filter(|(at, node)| set & (1 << at) != 0 && node.usable && node.weight <= weight)
            .map(|(_, node)| node)
            .collect();
        let count = chosen.len() as u32;
        let right = count == set.count_ones() && count >= spec.size.nodes_min && count <= most;
        right && spreads(spec, &chosen, tasks)
    })
}

/// Whether the tasks can be spread over exactly these nodes, trying every count on each.
fn spreads(spec: &JobSpec, nodes: &[&NodeView], tasks: u32) -> bool {
    match nodes {
        [] => tasks == 0,
        [node, rest @ ..] => {
            (1..=tasks).any(|here| fits(spec, node, here) && spreads(spec, rest, tasks - here))
        }
    }
}

/// Whether a job that needs a node which is out of service blocks its partition. In Slurm it does if
/// too few nodes are in service (`_schedule`), or if one is not to be shared (`_pick_best_nodes`).
fn blocks_for_nodes(spec: &JobSpec, nodes: &[NodeView]) -> bool {
    let mut repaired = nodes.to_vec();
    for node in &mut repaired {
        node.vacate();
        node.usable = true;
    }
    let mut usable = nodes.iter().filter(|node| node.usable);
    let is_short = usable.clone().count() < spec.size.nodes_min as usize;
    let is_busy =
        usable.any(|node| node.whole_node_taken || spec.sharing.is_some() && node.jobs > 0);
    // The count is checked after the partition's limits, but before node selection.
    let is_queued = spec.size.nodes_min as usize <= nodes.len()
        && spec.size.cpus_min <= nodes.iter().map(|node| node.cpus).sum();
    is_queued && is_short || is_busy && could_start(spec, &repaired)
}

/// Asserts what best fit guarantees: a job of one node gets the first that fits, and one without a
/// node limit gets no needless weight. tests/corpus checks the exact choice.
fn assert_best_choice(nodes: &[NodeView], plan: &Plan, job: &JobView) {
    let start = plan.starts.iter().find(|start| start.job == job.id).expect("it starts");
    let of = |name: &NodeName| nodes.iter().find(|node| node.name == *name).expect("a real node");
    let weights = start.placements.iter().map(|part| of(&part.node).weight);
    let heaviest = weights.max().expect("some node");
    let size = &job.spec.size;
    if size.nodes_max == Some(1) {
        let open = nodes.iter().filter(|node| could_start(&job.spec, std::slice::from_ref(node)));
        assert_eq!(start.placements[0].node, open.min_by_key(|node| node.weight).unwrap().name);
    } else if size.nodes_max.is_none() {
        assert!(!could_start_on(&job.spec, nodes, heaviest - 1, u32::MAX), "lighter nodes suffice");
    }
}

/// Applies a start and checks that it is valid.
fn occupy(nodes: &mut [NodeView], plan: &Plan, job: &JobView) {
    let start = plan.starts.iter().find(|start| start.job == job.id).expect("it starts");
    let mut cpus = 0;
    for part in &start.placements {
        let node = nodes.iter_mut().find(|node| node.name == part.node).expect("a real node");
        assert!(node.usable, "{} is out of service", node.name);
        assert!(!node.whole_node_taken, "{} is taken whole", node.name);
        assert!(!part.whole_node || node.jobs == 0, "{} is not empty", node.name);
        node.cpus_used += part.cpus;
        node.memory_used_mb += part.memory_mb;
        node.jobs += 1;
        node.whole_node_taken |= part.whole_node;
        assert!(node.cpus_used <= node.cpus, "{} has no such CPUs", node.name);
        assert!(node.memory_used_mb <= node.memory_mb, "{} has no such memory", node.name);
        cpus += part.cpus;
    }
    let count = start.placements.len() as u32;
    let size = &job.spec.size;
    assert!(cpus >= size.cpus_min, "job {} got too few CPUs", job.id);
    assert!(count >= size.nodes_min, "job {} got too few nodes", job.id);
    assert!(size.nodes_max.is_none_or(|most| count <= most), "job {} got too many nodes", job.id);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// A pass over the head of the queue agrees with a full pass.
    #[test]
    fn a_pass_over_the_first_in_line_serves_them_as_a_whole_one(snapshot in snapshot(), most in 1usize..5) {
        let snapshot = Snapshot { planned_max: 100 * (most as u32 % 2), ..snapshot };
        let first = crate::first_in_line(&snapshot, most);
        prop_assert_eq!(first.len(), most.min(snapshot.pending.len()));
        let mut few = snapshot.clone();
        few.pending.retain(|job| first.contains(&job.id));
        let whole = plan(&snapshot).starts.into_iter().filter(|start| first.contains(&start.job));
        prop_assert_eq!(plan(&few).starts, whole.collect::<Vec<_>>());
    }

    #[test]
    fn starts_match_an_exhaustive_search(snapshot in snapshot()) {
        let plan = plan(&snapshot);
        let mut nodes = snapshot.nodes.clone();
        let mut empty = snapshot.nodes.clone();
        empty.iter_mut().for_each(NodeView::vacate);
        let mut blocked = false;
        for job in &snapshot.pending {
            let starts = plan.starts.iter().any(|start| start.job == job.id);
            let expected = !blocked && could_start(&job.spec, &nodes);
            prop_assert_eq!(starts, expected, "job {}: {:?}", job.id, &job.spec.size);
            if starts {
                assert_best_choice(&nodes, &plan, job);
                occupy(&mut nodes, &plan, job);
            } else {
                blocked |= could_start(&job.spec, &empty) || blocks_for_nodes(&job.spec, &nodes);
            }
        }
    }

    #[test]
    fn every_start_is_accepted_by_the_cluster(snapshot in snapshot()) {
        let (mut cluster, config) = replicated(&snapshot);
        for job in &snapshot.pending {
            let submit = Operation::submit(None, Actor { uid: 1, privileged: false }, Box::new((*job.spec).clone())).at(snapshot.now);
            cluster.apply(&submit);
        }
        for _pass in 0..8 {
            let (backlog, sizes) = (Backlog::of(cluster.clone().into()), SampleSizes { full: 9, head: 9 });
            let (pass, culprits) = backlog.plan(snapshot.now, &Policy::default(), sizes);
            prop_assert_eq!(culprits, []);
            let FullPass { plan, selected, reasons, .. } = pass.expect("no panic");
            if plan.starts.is_empty() && reasons.is_empty() {
                break;
            }
            let command = crate::schedule_command(snapshot.now, plan.starts.clone(), selected, reasons);
            let wanted: Vec<JobId> = plan.starts.iter().map(|start| start.job).collect();
            match cluster.apply(&command).reply {
                Reply::Scheduled { started, refused } => {
                    prop_assert_eq!(refused, vec![], "{:?} on {:?}", &plan, &config);
                    prop_assert_eq!(started, wanted);
                }
                other => prop_assert!(false, "{:?}", other),
            }
            prop_assert_eq!(cluster.check(), Ok(()));
        }
    }

    #[test]
    fn smaller_demand_fits_wherever_larger_one_does(snapshot in snapshot()) {
        let demand = |job: &JobView| {
            snapshot.demands(&job.spec, &snapshot.partitions[0].conf, None).pop().expect("one")
        };
        let members = &snapshot.partitions[0].nodes;
        let has_room = |demand: &Demand| place(demand, &snapshot.nodes, members).is_some();
        let demands: Vec<Demand> = snapshot.pending.iter().map(demand).collect();
        for (small, large) in demands.iter().flat_map(|one| demands.iter().map(move |two| (one, two))) {
            let ((kind, less), (other, more)) = (small.measured(), large.measured());
            if kind == other && less.is_within(more) && has_room(large) {
                prop_assert!(has_room(small), "{small:?} {large:?}");
            }
        }
    }

    #[test]
    fn the_same_snapshot_gives_the_same_plan(snapshot in snapshot()) {
        prop_assert_eq!(plan(&snapshot), plan(&snapshot.clone()));
    }
}

/// A real cluster with the snapshot's rules and nodes, empty.
fn replicated(snapshot: &Snapshot) -> (Cluster, Config) {
    let node = |view: &NodeView| NodeConf {
        name: view.name.clone(),
        cpus: view.cpus,
        cores_per_socket: u16::try_from(view.cpus).expect("few"),
        real_memory_mb: view.memory_mb,
        weight: view.weight,
        ..NodeConf::default()
    };
    let nodes: Vec<NodeConf> = snapshot.nodes.iter().map(node).collect();
    let names: Vec<NodeName> = nodes.iter().map(|node| node.name.clone()).collect();
    let main = PartitionConf {
        name: "main".into(),
        nodes: names.clone(),
        is_default: true,
        ..PartitionConf::default()
    };
    let config = Config { nodes, partitions: vec![main], ..Config::default() };
    let mut cluster = new_state();
    cluster.apply(&Operation::configure(Box::new(config.clone())).at(Time::EPOCH));
    let views: BTreeMap<&NodeName, &NodeView> =
        snapshot.nodes.iter().map(|view| (&view.name, view)).collect();
    for node in names.iter().filter(|name| views[name].usable) {
        let view = views[node];
        let facts = NodeFacts {
            cpus: view.cpus,
            sockets: 1,
            cores_per_socket: u16::try_from(view.cpus).expect("few"),
            threads_per_core: 1,
            real_memory_mb: view.memory_mb,
            ..NodeFacts::default()
        };
        let (at, node, facts) = (Time::from_micros(1), node.clone(), Box::new(facts));
        cluster.apply(
            &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }.at(at),
        );
    }
    (cluster, config)
}

/// The expected values are from slurmctld 26.05, with idle nodes of four CPUs.
#[test]
fn contradictory_task_counts_are_treated_as_in_slurm() {
    let exclusive = Some(Sharing::Exclusive);
    for (tasks, per_node, nodes_max, sharing, expected) in [
        (1, 2, None, None, None),
        (1, 2, None, exclusive, Some(4)),
        (2, 3, None, None, Some(3)),
        (3, 2, Some(1), None, None),
        (3, 2, Some(1), exclusive, Some(4)),
    ] {
        let mut snapshot = cluster(&[4, 4]);
        add_job(&mut snapshot, tasks, |_, spec| {
            (spec.size.tasks_per_node, spec.size.nodes_max) = (Some(per_node), nodes_max);
            spec.sharing = sharing;
        });
        let starts = plan(&snapshot).starts;
        let cpus =
            starts.first().map(|start| start.placements.iter().map(|it| it.cpus).sum::<u32>());
        assert_eq!(cpus, expected, "{tasks} tasks, {per_node} per node, {sharing:?}");
    }
}

#[test]
fn feasibility_ignores_node_state() {
    let mut small = cluster(&[4]);
    small.nodes[0].usable = false;
    let (real, _) = replicated(&small);
    let wants = |tasks| {
        let size = Size { tasks: Some(tasks), cpus_min: tasks, ..Size::default() };
        job_spec! { size, ..JobSpec::default() }
    };
    let main = ["main".into()];
    let idle = Snapshot::idle(&real, small.now);
    assert_eq!(feasible(&idle, &wants(4), &main), Ok(()), "the node is only out of service");
    assert!(feasible(&idle, &wants(5), &main).is_err());
    assert!(feasible(&Snapshot::of(&real, small.now), &wants(4), &main).is_ok());
}

#[test]
fn what_could_run_is_found_among_few_nodes_or_all() {
    // One large node that sampling misses, and small nodes that break contiguous runs.
    let mut cpus = [4; 100];
    cpus[57] = 64;
    cpus[30] = 1;
    cpus[80] = 1;
    let small = cluster(&cpus);
    let (real, _) = replicated(&small);
    let idle = Snapshot::idle(&real, small.now);
    let main = ["main".into()];
    let wants = |nodes, cpus_per_task, contiguous| {
        let (tasks, per) = (Some(nodes), Some(cpus_per_task));
        let cpus_min = nodes * u32::from(cpus_per_task);
        let size =
            Size { cpus_min, nodes_min: nodes, tasks, cpus_per_task: per, ..Size::default() };
        job_spec! { size, contiguous, ..JobSpec::default() }
    };
    for (spec, runs) in [
        (wants(1, 4, false), true),
        (wants(1, 64, false), true),
        (wants(1, 65, false), false),
        (wants(98, 2, false), true),
        (wants(99, 2, false), false),
        (wants(49, 2, true), true),
        (wants(50, 2, true), false),
    ] {
        let summary = idle_node_count(&real, small.now, &spec, &main).map(drop);
        assert_eq!(summary, feasible(&idle, &spec, &main), "{:?}", spec.size);
        assert_eq!(summary.is_ok(), runs, "{:?}", spec.size);
    }
}

#[test]
fn overcommitted_tasks_get_no_more_than_the_node_has() {
    let mut snapshot = cluster(&[2]);
    let devices = Vec::new();
    let net = GresPart { name: "net".into(), kind: None, count: 4, devices, one_at_once: false };
    change_node(&mut snapshot, 0, |node| node.gres = Some([net].into()));
    for per_task in [Some("net:1"), None] {
        add_job(&mut snapshot, 100, |_, spec| {
            spec.size =
                Size { overcommit: true, cpus_min: 1, tasks_per_core: Some(1), ..spec.size };
            spec.requests.tres_per_task = per_task.map(str::to_owned);
        });
    }
    assert_eq!(crate::test_support::line(&snapshot), "1=BadConstraints, 2=n1:1");
}

#[test]
fn alternatives_that_select_the_same_nodes_are_tried_once() {
    let mut snapshot = cluster(&[2, 2]);
    snapshot.nodes[0].features = vec!["a".into()];
    let alternatives = format!("[{}]", ["a"; 500].join("|"));
    add_job(&mut snapshot, 3, |_, spec| spec.features = Some(alternatives));
    let (line, _) = flurm_base::work::limit(100, || crate::test_support::line(&snapshot));
    assert_eq!(line, "1=BadConstraints");
}

#[test]
fn a_job_for_all_nodes_starts_whatever_their_weights_and_its_nodelist() {
    for (heavy, named) in (0..16).flat_map(|heavy| (0..16).map(move |named| (heavy, named))) {
        let mut snapshot = cluster(&[4; 4]);
        (0..4).for_each(|at| snapshot.nodes[at].weight = 1 + (heavy >> at & 1));
        snapshot.partitions[0].nodes.sort_by_key(|at| heavy >> at & 1);
        let required = (0..4).filter(|at| named >> at & 1 == 1);
        let required: Vec<_> = required.map(|at: usize| snapshot.nodes[at].name.clone()).collect();
        add_job(&mut snapshot, 4, |_, spec| {
            (spec.size.nodes_min, spec.size.nodes_max) = (4, Some(4));
            spec.sharing = Some(Sharing::Exclusive);
            spec.nodes_required = required.clone();
        });
        assert_eq!(plan(&snapshot).starts.len(), 1, "weights {heavy:04b}, named {named:04b}");
    }
}
