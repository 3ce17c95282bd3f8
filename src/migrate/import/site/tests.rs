//! Tests of the conversions on the state that `ci/record-state` has recorded.

use flurm_base::{Span, Time};
use flurm_model::{
    AssociationSource, Cluster, Import, Limit, NodeBase, NodeFlags, PartitionState, PowerProgram,
    Watched, reservation_flags as flags,
};
use flurm_wire::{Release, Wire, Writer};

use super::Names;
use crate::fixtures::{recorded, state_file};
use crate::import::{Findings, Severity};
use crate::slurm_state::{self, StateError, file};

struct Imported {
    cluster: Cluster,
    at: Time,
    names: Names,
    findings: Findings,
}

impl Imported {
    fn notes(&self, wanted: Severity) -> Vec<String> {
        let entries = self.findings.iter().filter(|(severity, ..)| *severity == wanted);
        entries.map(|(_, cause, subjects)| format!("{}: {cause}", subjects.join(", "))).collect()
    }
}

/// An empty import under the recorded slurm.conf, as changed by `edit`.
fn begin(release: Release, edit: impl Fn(String) -> String) -> Import {
    let text = edit(String::from_utf8(recorded(release.name(), "slurm.conf").unwrap()).unwrap());
    let load = |_: &str| Ok(text.clone());
    let mut config =
        flurm_ctld::cluster_config(&flurm_conf::parse(&load, "slurm.conf").unwrap(), 0);
    config.settings.accounting.source = AssociationSource::Storage;
    let saved = slurm_state::read_nodes(&state_file(release, file::NODES).unwrap()).unwrap();
    Import::new(Time::from(saved.header.saved) + Span::secs(10), config, None).unwrap()
}

/// Imports the site without its jobs, with some files replaced.
fn run(
    mut import: Import,
    release: Release,
    replaced: &[(&str, Vec<u8>)],
) -> Result<Imported, StateError> {
    let files = |name: &str| match replaced.iter().find(|(known, _)| *known == name) {
        Some((_, bytes)) => Some(bytes.clone()),
        None => state_file(release, name),
    };
    let gid_of = |name: &str| (name == "alice").then_some(1001);
    let (mut findings, at) = (Findings::default(), import.at());
    let names = super::import(&mut import, &files, &gid_of, &mut findings)?;
    super::import_triggers(&mut import, &files, &mut findings)?;
    Ok(Imported { cluster: import.finish(1).unwrap(), at, names, findings })
}

fn imported(release: Release) -> Imported {
    run(begin(release, |text| text), release, &[]).unwrap()
}

#[test]
fn only_real_differences_are_reported() {
    for release in Release::ALL {
        let imported = imported(release);
        let expected = vec![
            "node n2: Features differs from slurm.conf; the saved value is kept",
            "partition short: MaxTime differs from slurm.conf; slurm.conf applies",
            "partition short: State differs from slurm.conf; slurm.conf applies",
            "partition extra: it is not in slurm.conf; add it there, or scontrol reconfigure \
             removes it",
        ];
        assert_eq!(imported.notes(Severity::Changed), expected, "{release}");
        // It watches a job, and these tests import none.
        let [lost] = &imported.notes(Severity::Lost)[..] else { panic!("{:?}", imported.findings) };
        assert!(lost.starts_with("trigger 2: "), "{lost}");
    }
}

#[test]
fn nodes_keep_their_states_and_await_registration() {
    for release in Release::ALL {
        let Imported { cluster, .. } = imported(release);
        let node = |name: &str| cluster.node(name).unwrap();
        let n1 = node("n1");
        assert_eq!((n1.base, n1.flags, n1.registered), (NodeBase::Up, NodeFlags(0), None));
        assert_eq!((&n1.conf, &n1.features_active), (&n1.configured, &None));
        assert_eq!(node("n2").features_active(), ["fast", "new"]);
        let n3 = node("n3");
        assert_eq!((n3.flags.0, &n3.reason[..]), (NodeFlags::DRAIN, "bad disk"));
        assert_eq!((&n3.comment[..], n3.extra.as_deref()), ("rack 7", Some("x=1")));
        let (f1, d1) = (node("f1"), node("d1"));
        assert_eq!(
            (f1.base, f1.conf.cpus, &f1.conf.features[0][..]),
            (NodeBase::Future, 2, "spare")
        );
        assert_eq!((d1.base, &d1.reason[..]), (NodeBase::Down, "retired"));
        assert!(d1.flags.has(NodeFlags::DYNAMIC_NORM));
        assert_eq!(d1.conf.port, if release < Release::V23_11 { 6818 } else { 17005 });
        assert_eq!(d1.resume_at.is_some(), release >= Release::V23_02);
        assert_eq!(node("n4").instance == ["i-4", "large"], release >= Release::V23_11);
    }
}

#[test]
fn an_allocated_node_that_is_still_off_is_powered_up() {
    const ALLOCATED: u32 = 3;
    let release = Release::V24_11;
    let bytes = state_file(release, file::NODES).unwrap();
    let mut state = slurm_state::read_nodes(&bytes).unwrap();
    state.nodes[0].node_state = ALLOCATED | NodeFlags::POWERED_DOWN | NodeFlags::CLOUD;
    state.nodes[0].comm_name = Some(String::from("192.0.2.7"));
    let mut import = begin(release, |text| text);
    super::nodes::import(&mut import, &state, &mut Findings::default());
    let node = import.cluster().node("n1").unwrap();
    assert!(node.flags.has(NodeFlags::POWERING_UP) && !node.flags.has(NodeFlags::POWERED_DOWN));
    assert_eq!(node.power.untold, Some((PowerProgram::Resume, import.at())));
    assert_eq!(node.conf.address, "192.0.2.7");
}

#[test]
fn reconfig_flags_decide_which_partition_changes_survive() {
    for release in Release::ALL {
        for (line, state, minutes) in [
            ("", PartitionState::Up, 60),
            ("ReconfigFlags=KeepPartState\n", PartitionState::Drain, 60),
            ("ReconfigFlags=KeepPartInfo\n", PartitionState::Drain, 45),
        ] {
            let Imported { cluster, .. } =
                run(begin(release, |it| it + line), release, &[]).unwrap();
            let short = &cluster.partition("short").unwrap().conf;
            assert_eq!((short.state, short.time_max), (state, Limit::Max(minutes)), "{line}");
            let extra = &cluster.partition("extra").unwrap().conf;
            assert_eq!((extra.nodes.join(","), extra.hidden), (String::from("n3,n4"), true));
            assert_eq!(extra.allow_accounts, ["physics"]);
            assert_eq!(extra.cpus_per_socket_max == Limit::Max(6), release >= Release::V23_02);
        }
    }
}

#[test]
fn reservations_keep_their_cores_devices_and_times() {
    for release in Release::ALL {
        let Imported { cluster, at, .. } = imported(release);
        let reservation = |name: &str| cluster.reservation(name).unwrap();
        let [(node, part)] = &reservation("cores").parts[..] else { panic!("one node") };
        assert_eq!((node.as_str(), part.cores.len()), ("n4", 2));
        assert!(reservation("cores").is_active(at) && reservation("cores").users == ["alice"]);
        let nightly = reservation("nightly");
        assert!(nightly.has(flags::DAILY) && nightly.parts.is_empty());
        assert_eq!((nightly.start.secs(), nightly.end.secs()), (3_786_919_200, 3_786_922_800));
        assert_eq!(nightly.groups, [(String::from("alice"), 1001)]);
        let (ahead, lasts) = reservation("floating").floats.unwrap();
        assert!((35_998..=36_000).contains(&ahead.as_secs()), "{release}: {ahead:?}");
        assert_eq!(lasts, Some(Span::secs(1_800)));
        assert_eq!(reservation("seats").licenses, [(String::from("matlab"), 1)]);
        assert_eq!(nightly.comment.as_deref(), (release >= Release::V23_02).then_some("backup"));
        if release >= Release::V25_11 {
            let seats = reservation("seats");
            assert!(seats.qos == ["high"] && seats.partitions_allowed == ["main"], "{seats:?}");
        }
        if release >= Release::V23_11 {
            let [(node, part)] = &reservation("gpus").parts[..] else { panic!("one node") };
            let gres = &part.gres[0];
            assert_eq!((node.as_str(), &gres.name[..], gres.devices.len()), ("n2", "gpu", 1));
            assert_eq!(gres.kind.as_deref(), Some("a100"));
        }
    }
}

#[test]
fn a_reservation_on_an_unknown_node_is_lost() {
    let release = Release::V26_05;
    let edit = |text: String| {
        text.replace("n[3-4]", "n3").replace("[17003-17004]", "17003").replace("n[1-4]", "n[1-3]")
    };
    let lost = run(begin(release, edit), release, &[]).unwrap().notes(Severity::Lost);
    assert!(
        lost.contains(&"reservation cores: its node n4 is not in slurm.conf".into()),
        "{lost:?}"
    );
}

#[test]
fn usage_is_summed_up_the_account_tree() {
    for release in Release::ALL {
        let Imported { cluster, at, names, .. } = imported(release);
        assert!(names.qos.values().eq(["normal", "high"]));
        assert!(names.tres.values().any(|name| name == "gres/gpu"));
        let usage = cluster.usage_at(at);
        let of = |account: &str, user: &str| {
            let mut all = cluster.associations().iter();
            &usage[all.position(|it| it.account == account && it.user == user).unwrap()]
        };
        let saved = slurm_state::read_assoc_usage(&state_file(release, file::ASSOC_USAGE).unwrap());
        let total: f64 = saved.unwrap().records.iter().map(|record| record.usage_raw).sum();
        let (alice, bob) = (of("physics", "alice"), of("chemistry", "bob"));
        assert!(alice.raw_s() > 11.0 && alice.seconds("cpu") > 11.0);
        assert_eq!(of("physics", ""), alice);
        assert!((alice.raw_s() + bob.raw_s() - total).abs() < 0.01);
        assert!((of("root", "").raw_s() - total).abs() < 0.01);
    }
}

#[test]
fn triggers_keep_their_events_and_programs() {
    for release in Release::ALL {
        let Imported { cluster, .. } = imported(release);
        let triggers: Vec<_> = cluster.triggers().map(|(_, trigger)| trigger).collect();
        let [down, drained] = &triggers[..] else { panic!("two triggers") };
        assert_eq!((&down.of, down.permanent, down.offset_s), (&Watched::Nodes(vec![]), true, 0));
        assert_eq!(down.events, flurm_model::trigger_events::DOWN);
        assert_eq!(drained.of, Watched::Nodes(vec!["n1".into()]));
        assert_eq!(drained.program, "/bin/true");
    }
}

#[test]
fn unsent_records_federations_and_burst_buffers_are_lost() {
    let release = Release::V24_11;
    let record = |body: &[u8]| {
        [&(body.len() as u32).to_ne_bytes(), body, &0xdead_3219_u32.to_ne_bytes()].concat()
    };
    let mut federation = Writer::new(release);
    federation.u16(release.version());
    federation.u64(0);
    federation.u8(1);
    String::from("grid").encode(&mut federation);
    let replaced = [
        (file::DBD_MESSAGES, [record(b"VER"), record(b"one"), record(b"two")].concat()),
        (file::FEDERATION, federation.into_bytes()),
        (file::BURST_BUFFERS[0], vec![0x2a, 0, 0, 0, 0, 3]),
    ];
    let lost = run(begin(release, |text| text), release, &replaced).unwrap().notes(Severity::Lost);
    for subject in ["dbd.messages (2 records)", "federation grid", "burst_buffer_lua_state (3 "] {
        assert!(lost.iter().any(|note| note.starts_with(subject)), "{subject}: {lost:?}");
    }
}

#[test]
fn a_damaged_file_gives_an_error_or_a_consistent_state() {
    let names = [
        file::NODES,
        file::PARTITIONS,
        file::RESERVATIONS,
        file::TRIGGERS,
        file::ASSOC_MGR,
        file::ASSOC_USAGE,
    ];
    for release in Release::ALL {
        let empty = begin(release, |text| text);
        for name in names {
            let whole = state_file(release, name).unwrap();
            for at in (0..whole.len()).step_by(23) {
                let mut damaged = whole.clone();
                damaged[at] ^= [0x01, 0x80, 0xff][at % 3];
                if let Err(error) = run(empty.clone(), release, &[(name, damaged)]) {
                    assert_eq!(error.file, name);
                }
            }
        }
    }
}
