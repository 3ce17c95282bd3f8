//! `scontrol show topoconf`: the topologies in the form of topology.yaml.

use flurm_base::hostlist;
use flurm_conf::{Axes, Conf, Geometry, Topologies, Torus};
use flurm_model::{Cluster, Switch, Topology};
use flurm_wire::Message;
use flurm_wire::messages::TopologyConfig;

/// The lines of a YAML value, without indentation.
type Lines = Vec<String>;

/// A topology's name, its rings or tori, and its switches or blocks.
type Entry<'a> = (&'a str, Option<&'a Geometry>, Topology, bool);

/// Answers `REQUEST_TOPO_CONFIG`. The default topology has the positions that were set at run time.
pub fn show_config((conf, all): (&Conf, &Topologies), cluster: &Cluster) -> Message {
    config(all.iter().enumerate().map(|(at, named)| {
        let topology = match at {
            0 => cluster.settings().topology.clone(),
            _ => super::topology_names::with_nodes(conf, named),
        };
        (named.name.as_str(), named.geometry.as_ref(), topology, named.orders_by_name)
    }))
}

/// Like [`show_config`] without the files, and so for the default topology alone.
pub(crate) fn show_default(cluster: &Cluster) -> Message {
    let geometry = cluster.setting_details().geometries.get("");
    let orders_by_name = cluster.setting_details().name_ordered_topologies.contains("");
    let topology = cluster.settings().topology.clone();
    config([(Topologies::DEFAULT_NAME, geometry, topology, orders_by_name)].into_iter())
}

fn config<'a>(all: impl Iterator<Item = Entry<'a>>) -> Message {
    let entry = |(at, (name, geometry, topology, orders_by_name)): (usize, Entry<'_>)| {
        let mut lines = vec![text("topology", name), format!("cluster_default: {}", at == 0)];
        let (own, body) = body(geometry, &topology);
        for key in ["block", "flat", "ring", "torus3d", "tree"] {
            match key {
                "flat" if orders_by_name => {
                    lines.extend(mapping(key, vec!["alpha_step_rank: true".into()]))
                }
                "flat" if own == key => lines.push("flat: true".to_owned()),
                _ if own == key => lines.extend(mapping(key, body.clone())),
                _ => lines.push(format!("{key}: {{}}")),
            }
        }
        lines
    };
    let lines = items(all.enumerate().map(entry));
    let config = format!("%YAML 1.1\n---\n{}\n...\n", lines.join("\n"));
    Message::ResponseTopoConfig(TopologyConfig { config: Some(config) })
}

/// The key of a topology's kind, and its value.
fn body(geometry: Option<&Geometry>, topology: &Topology) -> (&'static str, Lines) {
    let nodes =
        |it: &Switch| text("nodes", &hostlist::compress(it.nodes.iter().map(|node| &**node)));
    let switches = topology.switches.iter();
    match (geometry, topology.block_size) {
        (None, _) if topology.is_flat() => ("flat", Vec::new()),
        (Some(Geometry::Tori(tori)), _) => ("torus3d", list("toruses", tori.iter().map(torus))),
        (Some(rings), _) => {
            let ring =
                |(name, nodes)| vec![text("ring", name), text("nodes", &hostlist::compress(nodes))];
            ("ring", list("rings", rings.units().into_iter().map(ring)))
        }
        (None, 0) => {
            let switch = |it: &Switch| {
                vec![text("switch", &it.name), text("children", &it.children), nodes(it)]
            };
            ("tree", list("switches", switches.map(switch)))
        }
        (None, _) => {
            let counts = super::topology::leaves(topology)
                .into_iter()
                .map(|it| it.len().next_power_of_two());
            let sizes = std::collections::BTreeSet::from_iter(
                counts.map(|it| it * topology.block_size as usize),
            );
            let blocks = switches
                .filter(|it| it.level == 0)
                .map(|it| vec![text("block", &it.name), nodes(it)]);
            let sizes = list("block_sizes", sizes.into_iter().map(|size| vec![size.to_string()]));
            ("block", [sizes, list("blocks", blocks)].concat())
        }
    }
}

/// A torus with empty cells has a region for each run of nodes along x.
fn torus(torus: &Torus) -> Lines {
    let is_full = torus.cells.iter().all(Option::is_some);
    let nodes = if is_full { hostlist::compress(torus.nodes()) } else { String::new() };
    let placements = torus.placements.iter().map(|it| {
        [axes("dims", it.dims), axes("anchor_seed", it.seed), axes("anchor_spacing", it.spacing)]
            .concat()
    });
    let mut regions = Vec::new();
    let rows = (0..torus.dims[2]).flat_map(|z| (0..torus.dims[1]).map(move |y| (y, z)));
    for (row, (y, z)) in torus.cells.chunks(torus.dims[0].into()).zip(rows).filter(|_| !is_full) {
        let mut x = 0;
        for run in row.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let length = u16::try_from(run.len()).unwrap_or(u16::MAX);
            let nodes = text("nodes", &hostlist::compress(run.iter().filter_map(Option::as_deref)));
            let region = [axes("anchor", [x, y, z]), axes("dims", [length, 1, 1]), vec![nodes]];
            regions.extend(run[0].is_some().then(|| region.concat()));
            x += length;
        }
    }
    let head = vec![text("name", &torus.name), text("nodes", &nodes)];
    [head, axes("dims", torus.dims), list("placements", placements), list("regions", regions)]
        .concat()
}

fn axes(key: &str, [x, y, z]: Axes) -> Lines {
    mapping(key, vec![format!("x: {x}"), format!("y: {y}"), format!("z: {z}")])
}

/// A key with a text, which is quoted unless it is a plain name or hostlist.
fn text(key: &str, value: &str) -> String {
    let is_plain = value.starts_with(|it: char| it.is_ascii_alphanumeric())
        && value.chars().all(|it| it.is_ascii_alphanumeric() || "_-.,[]".contains(it));
    match value {
        "" => format!("{key}:"),
        _ if is_plain => format!("{key}: {value}"),
        _ => format!("{key}: {}", serde_json::Value::from(value)),
    }
}

fn mapping(key: &str, lines: Lines) -> Lines {
    [format!("{key}:")].into_iter().chain(lines.iter().map(|line| format!("  {line}"))).collect()
}

fn list(key: &str, all: impl IntoIterator<Item = Lines>) -> Lines {
    let lines = items(all);
    [format!("{key}:{}", if lines.is_empty() { " []" } else { "" })]
        .into_iter()
        .chain(lines)
        .collect()
}

fn items(all: impl IntoIterator<Item = Lines>) -> Lines {
    let line = |(at, line): (usize, String)| format!("{} {line}", if at == 0 { '-' } else { ' ' });
    all.into_iter().flat_map(|lines| lines.into_iter().enumerate().map(line)).collect()
}
