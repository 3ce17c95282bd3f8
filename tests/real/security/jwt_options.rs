//! A policy on tokens that FLURM does not enforce keeps its daemons from starting.

use std::fs;

use flurm_tests::accounting::DBD;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, skip};

#[test]
fn daemons_refuse_use_jwt_client_ids() {
    if against_slurm() {
        return skip("Slurm supports the option");
    }
    let dir = std::env::temp_dir().join(format!("flurm-{}-jwt-options", std::process::id()));
    let cluster = Cluster::lay_out(&ClusterSpec::small().accounting(Accounting::Sqlite), &dir);
    let daemons = [
        ("flurmdbd", &["-D"][..], cluster.slurmdbd_conf(DBD)),
        ("flurmctld", &["-D", "--host", "c1"], cluster.slurm_conf()),
    ];
    for (daemon, arguments, conf) in daemons {
        let text = fs::read_to_string(&conf).unwrap();
        for option in ["use_jwt_client_ids", "use_jwt_client_ids_only"] {
            fs::write(&conf, format!("{text}AuthAltParameters={option}\n")).unwrap();
            let error = cluster.client().run(binary(daemon).to_str().unwrap(), arguments).refused();
            assert!(error.contains(&format!("`{option}` is refused")), "{error}");
        }
    }
}
