//! The fields and rows of nodes, one node in detail, and the node map.

use flurm_model::{Cluster, Job, Node, NodeFlags, NodeName};
use flurm_wire::Text;

use super::filter::Filter;
use super::job_detail::set_attributes;
use super::names::{NODE_STATES, node_state};
use super::query::{ErrorKind, PAGE_MAX, QueryError, Selection};
use super::reply::{Group, NodeDetail, NodeMap, Page};
use super::rows::NodeRow;
use super::session::{Session, Viewer};
use super::table::{Equality, Field, Table, amount, shortened};
use super::unit::Unit;
use super::{page, scan};

impl Table for Node {
    type Key = NodeName;
    type Row = NodeRow;
    const NOUN: &'static str = "node";
    const FIELDS: &'static [Field<Self>] = FIELDS;

    fn records(cluster: &Cluster, position: u32) -> impl Iterator<Item = (u32, &Self)> {
        (position..).zip(cluster.nodes_from(position as usize))
    }

    fn find<'c>(cluster: &'c Cluster, key: &NodeName) -> Option<&'c Self> {
        cluster.node(key)
    }

    fn key(&self) -> NodeName {
        self.conf.name.clone()
    }

    fn is_listed(&self, viewer: &Viewer<'_>, _all: bool) -> bool {
        viewer.visibility.nodes().is_ok()
    }

    fn count(&self) -> u64 {
        1
    }

    fn field_work(&self) -> usize {
        8
    }

    fn row_work(&self, _: &Cluster) -> usize {
        128 + 4 * self.conf.cpus as usize
    }

    fn row(&self, viewer: &Viewer<'_>) -> NodeRow {
        NodeRow {
            name: self.conf.name.to_string(),
            state: state(viewer, self),
            reason: shortened(&self.reason),
            partitions: partitions(viewer, self).map(str::to_owned).collect(),
            cpus: self.conf.cpus,
            cpus_allocated: cpus_allocated(viewer, self),
            memory_mb: self.conf.real_memory_mb,
            memory_allocated_mb: viewer.view.shown_use(self).memory_mb,
            gpus: gpus(viewer, self),
            gpus_allocated: gpus_allocated(viewer, self),
            features: self.conf.features.clone(),
            jobs: jobs(viewer, self).count(),
        }
    }
}

type NodeField = Field<Node>;

const FIELDS: &[NodeField] = &[
    NodeField::text("name", Equality::Hosts, |_, node, visit| visit(&node.conf.name)).searched(),
    NodeField::text("state", Equality::Keyword(check_state), |viewer, node, visit| {
        visit(&state(viewer, node))
    })
    .or(has_state)
    .searched()
    .slow(),
    NodeField::text("reason", Equality::Exact, |_, node, visit| visit(&node.reason)).searched(),
    NodeField::text("partition", Equality::Exact, |viewer, node, visit| {
        partitions(viewer, node).any(visit)
    })
    .of_partitions()
    .searched()
    .slow(),
    NodeField::text("feature", Equality::Exact, |_, node, visit| {
        node.conf.features.iter().any(|feature| visit(feature))
    })
    .searched(),
    NodeField::text("gres", Equality::Exact, |_, node, visit| {
        node.conf.gres.iter().flat_map(|list| list.split(',')).any(visit)
    })
    .or(|viewer, node, word| {
        viewer.cluster.gres_of(&node.conf.name).iter().any(|it| it.name == word)
    })
    .searched(),
    NodeField::text("version", Equality::Exact, |_, node, visit| {
        visit(node.facts.as_ref().and_then(|facts| facts.version.as_deref()).unwrap_or(""))
    }),
    NodeField::number("cpus", Unit::Count, |_, node| amount(node.conf.cpus)),
    NodeField::number("alloccpus", Unit::Count, |viewer, node| {
        amount(cpus_allocated(viewer, node))
    }),
    NodeField::number("idlecpus", Unit::Count, |viewer, node| {
        let unallocated = node.conf.usable_cpus().saturating_sub(cpus_allocated(viewer, node));
        amount(if node.is_barred() { 0 } else { unallocated })
    }),
    NodeField::number("mem", Unit::Megabytes, |_, node| amount(node.conf.real_memory_mb)),
    NodeField::number("allocmem", Unit::Megabytes, |viewer, node| {
        amount(viewer.view.shown_use(node).memory_mb)
    }),
    NodeField::number("gpus", Unit::Count, |viewer, node| amount(gpus(viewer, node))),
    NodeField::number("allocgpus", Unit::Count, |viewer, node| {
        amount(gpus_allocated(viewer, node))
    }),
    NodeField::number("jobs", Unit::Count, |viewer, node| amount(jobs(viewer, node).count()))
        .slow(),
    NodeField::number("weight", Unit::Count, |_, node| amount(node.conf.weight)),
];

/// Values of `state=` that test a flag.
const STATE_FLAGS: [(&str, u32); 3] = [
    ("drain", NodeFlags::DRAIN),
    ("not_responding", NodeFlags::NO_RESPOND),
    ("powered_down", NodeFlags::POWERED_DOWN),
];

/// The values of `state=`, without sinfo's suffixes.
pub fn node_states() -> Vec<&'static str> {
    NODE_STATES.into_iter().chain(STATE_FLAGS.map(|(name, _)| name)).collect()
}

fn check_state(word: &str) -> Result<(), Vec<&'static str>> {
    let name = word.strip_suffix(['$', '^', '@', '#', '%', '~', '!', '*', '+', '-']);
    let is_known = |known: &&str| known.eq_ignore_ascii_case(name.unwrap_or(word));
    if node_states().iter().any(is_known) { Ok(()) } else { Err(node_states()) }
}

fn has_state(viewer: &Viewer<'_>, node: &Node, word: &str) -> bool {
    let state = viewer.view.state(node);
    let flags = STATE_FLAGS.iter().filter(|(_, flag)| state & flag != 0).map(|(name, _)| *name);
    flags.chain([node_state(state).0]).any(|name| name.eq_ignore_ascii_case(word))
}

fn state(viewer: &Viewer<'_>, node: &Node) -> String {
    <[&str; 2]>::from(node_state(viewer.view.state(node))).concat()
}

fn partitions<'a>(viewer: &Viewer<'a>, node: &Node) -> impl Iterator<Item = &'a str> {
    let (cluster, visibility) = (viewer.cluster, viewer.visibility);
    let is_open = visibility.partitions().is_ok();
    let listed =
        cluster.partitions().filter(move |it| is_open && visibility.lists_partition(it, 0));
    let names = listed.map(|partition| &partition.conf.name);
    names.filter(move |name| cluster.has_member(name, node)).map(|name| name.as_str())
}

fn jobs<'a>(viewer: &Viewer<'a>, node: &Node) -> impl Iterator<Item = &'a Job> {
    viewer.cluster.jobs_on(&node.conf.name).filter(|job| job.is_listed(viewer, false))
}

pub(super) fn cpus_allocated(viewer: &Viewer<'_>, node: &Node) -> u32 {
    viewer.view.shown_use(node).cpus.min(node.conf.cpus)
}

pub(super) fn gpus(viewer: &Viewer<'_>, node: &Node) -> u64 {
    configured_gpus(viewer.cluster, node)
}

pub(super) fn gpus_allocated(viewer: &Viewer<'_>, node: &Node) -> u64 {
    held_gpus(viewer.cluster, node)
}

fn configured_gpus(cluster: &Cluster, node: &Node) -> u64 {
    let parts = cluster.gres_of(&node.conf.name).iter();
    parts.filter(|part| part.name == "gpu").map(|part| part.count).fold(0, u64::saturating_add)
}

fn held_gpus(cluster: &Cluster, node: &Node) -> u64 {
    let uses = cluster.held_gres(&node.conf.name).filter(|_| !node.is_down());
    let gpus = uses.as_deref().into_iter().flatten().filter(|((name, _), _)| name == "gpu");
    gpus.map(|(_, used)| used.count).fold(0, u64::saturating_add)
}

/// The configured and the allocated GPUs of each node of a map.
pub fn node_gpus(cluster: &Cluster, map: &NodeMap) -> (Vec<u64>, Vec<u64>) {
    let counts = |node| (configured_gpus(cluster, node), held_gpus(cluster, node));
    map.names.iter().map(|name| cluster.node(name).map_or((0, 0), counts)).unzip()
}

pub(super) fn detail(session: &Session<'_>, name: &str) -> Result<NodeDetail, QueryError> {
    let (mut detail, ids) = session.read(|viewer| {
        let missing = || format!("node {} not found", shortened(name));
        let node = viewer.cluster.node(name);
        let node = node.ok_or_else(|| QueryError::new(ErrorKind::NotFound, missing()))?;
        let ids: Vec<_> = jobs(viewer, node).map(|job| job.id).take(PAGE_MAX).collect();
        Ok::<_, QueryError>((of_record(viewer, node), ids))
    })?;
    detail.jobs.rows = page::rows(session, &Filter::<Job>::any(false), &ids);
    Ok(detail)
}

/// Builds the detail without the rows of the jobs.
fn of_record(viewer: &Viewer<'_>, node: &Node) -> NodeDetail {
    let (info, row) = (viewer.view.node(node), node.row(viewer));
    let facts = node.facts.as_ref();
    let number = |number: u64| Some(Text::from(number.to_string()));
    let load = facts.and_then(|facts| facts.cpu_load);
    let attributes = set_attributes([
        ("NodeAddr", &info.node_addr),
        ("NodeHostName", &info.node_hostname),
        ("Version", &info.version),
        ("Arch", &info.arch),
        ("OS", &info.os),
        ("Sockets", &number(info.sockets.into())),
        ("CoresPerSocket", &number(info.cores.into())),
        ("ThreadsPerCore", &number(info.threads.into())),
        ("CPULoad", &load.map(|load| format!("{}.{:02}", load / 100, load % 100).into())),
        ("FreeMem", &facts.and_then(|facts| number(facts.free_memory_mb?))),
        ("Weight", &number(info.weight.into())),
        ("ActiveFeatures", &info.features_act),
        ("Gres", &info.gres),
        ("GresUsed", &info.gres_used),
        ("CfgTRES", &info.tres_fmt_str),
        ("AllocTRES", &info.alloc_tres_fmt_str),
        ("Topology", &info.topology_str),
        ("Comment", &info.comment),
        ("Extra", &info.extra),
    ]);
    let (total, count) = (row.jobs, row.jobs as u64);
    let jobs = Page { total, count, offset: 0, limit: PAGE_MAX, rows: Vec::new() };
    NodeDetail { node: row, attributes, jobs }
}

pub(super) fn map(session: &Session<'_>, nodes: &Selection) -> Result<NodeMap, QueryError> {
    let filter = Filter::<Node>::parse(nodes, session.now)?;
    session.read(|viewer| filter.check(viewer))?;
    let mut map = NodeMap::default();
    scan::walk(session, &filter, 4, &mut |viewer, node| {
        let value = state(viewer, node);
        let at = map.states.iter().position(|known| known.value == value).unwrap_or_else(|| {
            map.states.push(Group { value, count: 0 });
            map.states.len() - 1
        });
        map.states[at].count += 1;
        map.state.push(at);
        map.names.push(node.conf.name.to_string());
        map.cpus.push(node.conf.cpus);
        map.cpus_allocated.push(cpus_allocated(viewer, node));
    });
    Ok(map)
}
