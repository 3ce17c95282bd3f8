//! Energy accounting from RAPL counters (`AcctGatherEnergyType=acct_gather_energy/rapl`).

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::each_release_on;

/// Writes a mock powercap zone whose counter reads `joules`.
fn count(counters: &Path, joules: u64) {
    let zone = counters.join("intel-rapl:0");
    fs::create_dir_all(&zone).unwrap();
    let files = [("name", "package-0".to_owned()), ("max_energy_range_uj", u64::MAX.to_string())];
    for (name, text) in files.into_iter().chain([("energy_uj", (joules * 1_000_000).to_string())]) {
        // Replace atomically: a partly written file would read as 0.
        fs::write(zone.join("next"), text).unwrap();
        fs::rename(zone.join("next"), zone.join(name)).unwrap();
    }
}

#[test]
fn nodes_and_steps_report_energy() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let shape = ClusterSpec::small()
        .line("AcctGatherEnergyType=acct_gather_energy/rapl")
        .line("AcctGatherNodeFreq=1")
        .line("JobAcctGatherType=jobacct_gather/linux");
    // Outside the cluster's directory, which is removed while the counter is still being updated.
    let counters = std::env::temp_dir().join(format!("flurm-energy-{}", std::process::id()));
    count(&counters, 0);
    let cluster = Cluster::prepared(&shape, |dir| {
        let line = format!("EnergyCounters={}\n", counters.display());
        fs::write(dir.join("flurm.conf"), line).unwrap();
    });
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let began = Instant::now();
            while !stop.load(Ordering::Relaxed) {
                count(&counters, began.elapsed().as_millis() as u64 / 20);
                thread::sleep(Duration::from_millis(50));
            }
        });
        let result = catch_unwind(AssertUnwindSafe(|| check_energy(cluster)));
        stop.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| resume_unwind(panic));
    });
    fs::remove_dir_all(counters).unwrap();
}

/// Checks the reported power and energy; the mock counter advances at 50 W.
fn check_energy(cluster: Cluster) {
    each_release_on(cluster, |_, client| {
        let job = client.sbatch(&["-w", "n1"], "srun sleep 600 & sleep 600");
        eventually("the node reports its watts", || {
            let shown = client.run("scontrol", &["show", "node", "n1"]).ok();
            let watts =
                shown.split_whitespace().find_map(|word| word.strip_prefix("CurrentWatts="));
            let watts = watts.and_then(|watts| watts.parse::<u32>().ok());
            if watts.is_some_and(|watts| (25..100).contains(&watts)) { Ok(()) } else { Err(shown) }
        });
        eventually("the job reports its joules", || {
            let requested = ["-n", "-P", "-o", "ConsumedEnergyRaw", "-j", &format!("{job}.batch")];
            let output = client.run("sstat", &requested);
            let joules = output.out.trim().parse::<u64>().unwrap_or(0);
            if (20..100_000).contains(&joules) { Ok(()) } else { Err(output) }
        });
        client.run("scancel", &[&job.to_string()]).ok();
    });
}
