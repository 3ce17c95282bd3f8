//! The files other than `job_state`.

use flurm_wire::Release;

use super::{bytes, text};
use crate::fixtures::{listing, of_other_select_plugins, recorded};
use crate::slurm_state::{self as state, file};

#[test]
fn nodes_have_their_reasons_and_updates() {
    for release in Release::ALL {
        let nodes = state::read_nodes(&bytes(release, file::NODES)).unwrap().nodes;
        let names: Vec<&str> = nodes.iter().map(|node| text(&node.name)).collect();
        assert_eq!(names, ["n1", "n2", "n3", "n4", "f1", "d1"]);
        let [n1, n2, n3, ..] = &nodes[..] else { unreachable!() };
        assert_eq!((n1.cpus, n1.tot_sockets, n1.cores, n1.threads), (16, 2, 4, 2));
        assert_eq!((n1.protocol_version, n1.gres_list[0].gres_cnt_avail), (release.version(), 2));
        assert_eq!([&n2.features, &n2.features_act].map(text), ["fast,big,new", "fast,new"]);
        assert_eq!([&n3.reason, &n3.comment, &n3.extra].map(text), ["bad disk", "rack 7", "x=1"]);
    }
}

#[test]
fn partitions_have_their_updates() {
    for release in Release::ALL {
        let all = state::read_partitions(&bytes(release, file::PARTITIONS)).unwrap().partitions;
        let [main, short, extra] = &all[..] else { panic!("three partitions") };
        assert_eq!((text(&main.name), main.flags & 1, text(&main.nodes)), ("main", 1, "n[1-4]"));
        assert_eq!((short.max_time, short.state_up), (45, 2));
        assert_eq!((text(&extra.allow_accounts), extra.flags & 2), ("physics", 2));
    }
}

#[test]
fn reservations_and_triggers_are_read() {
    for release in Release::ALL {
        let state = state::read_reservations(&bytes(release, file::RESERVATIONS)).unwrap();
        let names: Vec<&str> = state.reservations.iter().map(|it| text(&it.name)).collect();
        assert_eq!(names[..4], ["cores", "nightly", "floating", "seats"]);
        assert_eq!(state.top_suffix as usize, names.len());
        let cores = state.reservations[0].core_resrcs.as_ref().unwrap();
        assert_eq!(cores.core_bitmap.as_ref().unwrap().count(), 2);
        assert_eq!(state.reservations[1].start_time_first.0, 3_786_919_200);

        let triggers = state::read_triggers(&bytes(release, file::TRIGGERS)).unwrap().triggers;
        let [down, time, _] = &triggers[..] else { panic!("three triggers") };
        assert_eq!((down.flags, text(&down.program)), (1, "/bin/true"));
        assert_eq!((text(&time.res_id), time.trig_time.0), ("2", 0x8000 - 300));
    }
}

#[test]
fn usage_belongs_to_named_associations_and_qos() {
    for release in Release::ALL {
        let cache = state::read_assoc_mgr(&bytes(release, file::ASSOC_MGR)).unwrap();
        let alice = cache.associations.iter().find(|it| text(&it.user) == "alice").unwrap();
        let high = cache.qos.iter().find(|qos| text(&qos.name) == "high").unwrap();
        let of_associations = state::read_assoc_usage(&bytes(release, file::ASSOC_USAGE)).unwrap();
        let of_qos = state::read_qos_usage(&bytes(release, file::QOS_USAGE)).unwrap();
        for (usage, id) in [(of_associations, alice.id), (of_qos, high.id)] {
            let record = usage.records.iter().find(|record| record.id == id).unwrap();
            // Job 1 had four CPUs for three seconds or a little longer.
            assert!((11.9..40.0).contains(&record.usage_raw), "{release}: {record:?}");
            let (cpu, cpu_seconds) = record.usage_tres_raw[0];
            assert!(cpu == 1 && cpu_seconds >= record.usage_raw, "{release}: {record:?}");
        }
        let tres = state::read_tres(&bytes(release, file::TRES)).unwrap().tres;
        assert!(tres.iter().any(|it| (text(&it.r#type), text(&it.name)) == ("gres", "gpu")));
        let decayed = state::read_decay_times(&bytes(release, file::DECAY_TIMES)).unwrap();
        assert!((0..600).contains(&(cache.header.saved.0 - decayed.last_ran.0)));
    }
}

#[test]
fn the_cluster_has_a_name_and_no_backlog() {
    for release in Release::ALL {
        let cluster = state::read_cluster_name(&bytes(release, file::CLUSTER_NAME)).unwrap();
        assert_eq!((&cluster.name[..], cluster.id.is_some()), ("site", release >= Release::V24_11));
        assert_eq!(state::read_federation_name(&bytes(release, file::FEDERATION)), Ok(None));
        assert_eq!(state::count_dbd_messages(&bytes(release, file::DBD_MESSAGES)), Ok(0));
    }
}

#[test]
fn unsent_accounting_records_are_counted_as_by_sdiag() {
    for recording in of_other_select_plugins() {
        let saved = recorded(&recording, "state/dbd.messages").unwrap();
        let count = state::count_dbd_messages(&saved).unwrap();
        assert!(count > 0, "{recording}");
        assert_eq!(format!("DBD Agent queue size: {count}\n"), listing(&recording), "{recording}");
        assert!(state::count_dbd_messages(&saved[..saved.len() - 1]).is_err(), "{recording}");
    }
}
