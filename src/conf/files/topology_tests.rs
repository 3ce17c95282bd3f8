//! Tests of topology.yaml, and of topologies against slurm.conf.

use crate::{Conf, Topologies, TopologyKind};

const TWO: &str = "\
---
- topology: gpu
  block:
    block_sizes: [2, 4]
    blocks:
      - {block: b1, nodes: 'n[1-2]'}
      - {block: b2, nodes: 'n[3-4]'}
- topology: fabric # the default, although it is second
  cluster_default: true
  tree:
    switches:
      - switch: top
        children: s[1-2]
      - switch: s1
        nodes: n[1-2]
      - switch: s2
        nodes: n3,n4
";

fn conf(lines: &str) -> Conf {
    let text = format!("ClusterName=c\nSlurmctldHost=h\nNodeName=n[1-4]\n{lines}");
    crate::parse(&|_| Ok(text.clone()), "slurm.conf").unwrap()
}

fn yaml(text: &str, lines: &str) -> Result<Topologies, String> {
    let read = Topologies::parse_yaml(&|_| Ok(text.to_owned()), "t.yaml", &conf(lines));
    read.map_err(|all| all.iter().map(|one| format!("{one}\n")).collect())
}

fn warnings(text: &str, lines: &str) -> Vec<String> {
    yaml(text, lines).unwrap().warnings.into_iter().map(|one| one.message).collect()
}

#[test]
fn the_first_marked_topology_is_the_default() {
    let all = yaml(TWO, "").unwrap();
    let tree = all.cluster_default();
    let switches = tree.conf.switches.iter();
    let short: Vec<_> = switches.map(|one| (&*one.name, one.parent, one.nodes.len())).collect();
    assert_eq!(short, [("top", None, 0), ("s1", Some(0), 2), ("s2", Some(0), 2)]);
    assert_eq!((&*tree.name, tree.kind, all.warnings.len()), ("fabric", TopologyKind::Tree, 0));
    let blocks = &all.named("gpu").unwrap().conf;
    assert_eq!((blocks.block_size, &*blocks.switches[2].name), (2, "b[1-2]"));
    let unmarked = yaml(&TWO.replace("true", "no"), "").unwrap();
    assert_eq!(unmarked.cluster_default().name, "gpu");
}

#[test]
fn what_is_not_enforced_is_reported() {
    assert_eq!(warnings(TWO, "PartitionName=p Topology=fabric"), [""; 0]);
    assert_eq!(
        warnings(TWO, "PartitionName=p Topology=gpu\nNodeName=m Topology=other:s1\nNodeName=x"),
        [
            "fabric does not connect x: no job can span them",
            "`other` is not enforced for node m: no topology has this name",
        ]
    );
    let ring = "- topology: r\n  ring:\n    rings: [{ring: a, nodes: n1}]";
    assert_eq!(warnings(ring, ""), ["r does not connect n[2-4]: no job can span them"]);
}

#[test]
fn errors_have_a_line() {
    let rows = [
        ("", "t.yaml: error: defines no topology"),
        ("topology: t", "t.yaml:1:1: error: topology: expected a list"),
        ("- topology: t\n  flat: [", "t.yaml:"),
        ("- topology: t", "t.yaml:1:3: error: topology: needs exactly one"),
        ("- topology: t\n  flat: true\n  colour: red", "t.yaml:3:3: error: colour: is not a known"),
        ("- flat: true", "t.yaml:1:3: error: topology: must be set"),
        ("- topology: t\n  flat: maybe", "t.yaml:2:9: error: flat: expected true or false"),
        ("- topology: t\n  tree:\n    switches:", "t.yaml:3:5: error: switches: must list"),
        (&TWO.replace("s[1-2]", "s9"), "t.yaml:12:9: error: switch: invalid child switch s9"),
        (&TWO.replace("n3,n4", "[n3]"), "t.yaml:17:16: error: nodes: expected a hostlist"),
        (&TWO.replace("gpu", "fabric"), "t.yaml:8:3: error: topology: fabric is defined twice"),
    ];
    for (text, expected) in rows {
        let found = yaml(text, "").unwrap_err();
        assert!(found.starts_with(expected), "{text}: {found}");
    }
}

#[test]
fn nesting_and_aliases_are_bounded() {
    let level = |at: u32| format!("- &a{} [{}]\n", at + 1, format!("*a{at},").repeat(9));
    let bomb: String = (0..12).map(level).collect();
    for text in [format!("- &a0 x\n{bomb}"), "- ".repeat(100)] {
        assert!(yaml(&text, "").unwrap_err().contains("more than 32 levels or"));
    }
}

#[test]
fn topology_conf_must_fit_the_plugin() {
    let conf = conf("TopologyPlugin=topology/tree");
    for text in ["", "BlockName=b Nodes=n1"] {
        let found = Topologies::parse_conf(&|_| Ok(text.to_owned()), "t.conf", &conf).unwrap_err();
        assert_eq!(found[0].message, "no line sets it, as topology/tree requires");
    }
}
