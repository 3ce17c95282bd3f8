//! The TOML scenario format. Unknown keys are errors; ranges are sampled using the seed.

mod explicit;
pub(crate) mod regression;
mod swarm;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

pub use explicit::{explicit, write};
pub use swarm::Swarm;

use crate::fault::{FaultSpec, Planned};
pub use crate::spec::{
    Accounting, ConsensusMode, Core, CountRange, Knobs, SpanRange, System, kinds,
};
use crate::workload::WorkloadSpec;

/// A whole scenario file.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The purpose of the scenario.
    pub description: String,
    /// Cluster size and configuration.
    #[serde(default)]
    pub cluster: ClusterSpec,
    /// Length of the fault phase, after which the cluster is healed.
    #[serde(default = "default_fault_phase")]
    pub faults_for: SpanRange,
    /// Network, disk and clock behaviour without faults.
    #[serde(default)]
    pub world: WorldSpec,
    /// Whether the components' limits and timeouts are randomized.
    #[serde(default)]
    pub knobs: Knobs,
    /// Client workloads.
    #[serde(default)]
    pub workload: Vec<WorkloadSpec>,
    /// Faults to inject.
    #[serde(default)]
    pub fault: Vec<FaultSpec>,
    /// Pass criteria.
    pub expect: Expect,
    /// The only seed to run, for a saved failure.
    pub seed: Option<u64>,
    /// An explicit fault plan, instead of `fault`.
    pub plan: Option<Vec<toml::Table>>,
}

/// Pass criteria.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expect {
    /// Oracles that are checked first and whatever their premise, and entries `not NAME: REASON` that
    /// switch one off. All others are on by default.
    #[serde(default)]
    pub oracles: Vec<String>,
    /// Marks that must be reached by at least one seed of a sweep.
    #[serde(default)]
    pub reached: Vec<String>,
    /// Marks that few seeds reach. `--marks` runs more seeds of this scenario if one is missing.
    #[serde(default)]
    pub rarely_reached: Vec<String>,
    /// Time after healing within which all work must finish.
    #[serde(default = "default_settle")]
    pub settles_within: SpanRange,
    /// The machines to heal; the rest stay broken. `None` heals all.
    pub core: Option<Core>,
    /// The planted bug of a negative scenario.
    pub planted: Option<String>,
    /// The oracle that must catch it.
    pub caught_by: Option<String>,
    /// The action of `tla/Step/Step.tla` that must also refuse a step, or `any`.
    pub refused: Option<String>,
    /// Seeds within which it must be caught.
    pub within_seeds: Option<u64>,
}

/// Cluster size and configuration.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// The system under test.
    pub system: System,
    /// The consensus implementation.
    pub consensus: ConsensusMode,
    /// Number of clusters. Each has all the controllers, nodes and settings that follow.
    pub clusters: u8,
    /// Number of controllers.
    pub controllers: u8,
    /// Number of controllers, counted from the last, that are not initially configured.
    pub spare_controllers: u8,
    /// Number of nodes.
    pub nodes: u16,
    /// CPUs of a node.
    pub cpus: u32,
    /// Memory of a node, MiB.
    pub memory_mib: u64,
    /// Omit addresses from slurm.conf, so that daemons resolve host names.
    pub by_name: bool,
    /// Lines added to the generated slurm.conf.
    pub conf: Vec<String>,
    /// Lines added to flurm.conf.
    pub flurm_conf: Vec<String>,
    /// Lines of gres.conf; the file is omitted if there are none.
    pub gres_conf: Vec<String>,
    /// The accounting storage.
    pub accounting: Accounting,
    /// Whether embedded stores drop their journal, as if a long history had displaced its entries.
    pub no_journal: bool,
    /// Further files in the directory of slurm.conf, by name.
    pub files: BTreeMap<String, String>,
    /// The `[[feature]]` tables, from which each seed draws.
    #[serde(skip)]
    pub swarm: Swarm,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        let (system, consensus) = (System::default(), ConsensusMode::default());
        Self {
            system,
            consensus,
            clusters: 1,
            controllers: 3,
            spare_controllers: 0,
            nodes: 8,
            cpus: 4,
            memory_mib: 4000,
            by_name: false,
            conf: Vec::new(),
            flurm_conf: Vec::new(),
            gres_conf: Vec::new(),
            accounting: Accounting::None,
            no_journal: false,
            files: BTreeMap::new(),
            swarm: Swarm::default(),
        }
    }
}

impl ClusterSpec {
    /// The numbers of controllers and nodes in the world.
    pub(crate) fn totals(&self) -> (u8, u16) {
        (self.controllers * self.clusters, self.nodes * u16::from(self.clusters))
    }
}

/// Network, disk and clock behaviour without faults.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorldSpec {
    /// One-way network latency.
    pub latency: SpanRange,
    /// Duration of an fsync.
    pub sync: SpanRange,
    /// Duration of blocking work, such as a scheduling pass.
    pub work: SpanRange,
    /// Offset of each machine's wall clock, in either direction.
    pub clock_skew: SpanRange,
    /// Maximum clock drift in parts per million, in either direction.
    pub clock_drift_ppm: u32,
    /// Raft heartbeat interval. The election timeout is three to eight times as long.
    pub heartbeat: SpanRange,
    /// Probability that an unsynced sector or directory entry survives a power loss.
    pub unsynced_survive: f64,
    /// Time of day at which the run begins.
    pub starts_at: SpanRange,
}

impl Default for WorldSpec {
    fn default() -> Self {
        Self {
            latency: SpanRange::micros(100, 2_000),
            sync: SpanRange::micros(100, 4_000),
            work: SpanRange::micros(100, 20_000),
            clock_skew: SpanRange::micros(0, 0),
            clock_drift_ppm: 0,
            heartbeat: SpanRange::micros(100_000, 300_000),
            unsynced_survive: 0.5,
            starts_at: SpanRange::micros(0, 0),
        }
    }
}

fn default_fault_phase() -> SpanRange {
    SpanRange::secs(60, 60)
}

fn default_settle() -> SpanRange {
    SpanRange::secs(180, 180)
}

impl Scenario {
    /// Whether there are controllers that join later.
    pub fn changes_members(&self) -> bool {
        self.cluster.spare_controllers > 0
    }

    /// Whether it needs Raft's files or membership changes, which light worlds lack.
    pub(crate) fn needs_full_world(&self) -> bool {
        self.changes_members()
            || self.workload.iter().any(|one| one.workload().needs_full_world())
            || self.cluster.swarm.needs_full_world()
    }

    /// Reads a scenario from text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (text, _) = regression::extract(text)?;
        let table: toml::Table = toml::from_str(&text).map_err(|error| error.to_string())?;
        if table.contains_key(swarm::KEY) {
            let swarm = Swarm::new(table)?;
            let mut scenario = Self::from_table(swarm.base().cloned().unwrap_or_default())?;
            scenario.cluster.swarm = swarm;
            return Ok(scenario);
        }
        // Parsed from the text, so that errors have line numbers.
        let scenario: Self = toml::from_str(&text).map_err(|error| error.to_string())?;
        scenario.check()?;
        Ok(scenario)
    }

    fn from_table(table: toml::Table) -> Result<Self, String> {
        let scenario: Self = kinds::read(table)?;
        scenario.check()?;
        Ok(scenario)
    }

    /// Returns the scenario with the features of `seed`. The consensus and the planted bug, which
    /// the runner overrides, stay as they are.
    ///
    /// # Panics
    /// If features that are valid one by one are invalid together.
    pub fn for_seed(&self, seed: u64) -> Cow<'_, Self> {
        let Some((names, table)) = self.cluster.swarm.draw(seed) else {
            return Cow::Borrowed(self);
        };
        let drawn = Self::from_table(table).map_err(|error| format!("{names:?}: {error}"));
        let mut drawn = drawn.expect("the features of a swarm can be combined");
        drawn.description =
            format!("{} Features: {}.", self.description.trim_end(), names.join(", "));
        drawn.cluster.consensus = self.cluster.consensus;
        drawn.expect.planted.clone_from(&self.expect.planted);
        Cow::Owned(drawn)
    }

    /// Reads a scenario file.
    pub fn load(path: &Path) -> Result<Self, String> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| format!("could not read {}: {error}", path.display()))?;
        Self::parse(&text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Host names, indexed by machine ID.
    pub fn machine_names(&self) -> Vec<String> {
        let (controllers, nodes) = self.cluster.totals();
        let controllers = (1..=controllers).map(|n| format!("ctl{n}"));
        let nodes = (1..=nodes).map(|n| format!("n{n}"));
        let logins = (1..=crate::run::LOGINS).map(|n| format!("login{n}"));
        controllers.chain(nodes).chain(logins).collect()
    }

    /// The explicit plan of this file.
    pub fn planned(&self) -> Result<Option<Vec<Planned>>, String> {
        let names = self.machine_names();
        let read = |tables: &Vec<toml::Table>| crate::fault::from_tables(tables, &names);
        self.plan.as_ref().map(read).transpose()
    }

    fn check_clusters(&self) -> Result<(), String> {
        let spec = &self.cluster;
        if !(1..=9).contains(&spec.clusters) {
            return Err(format!("{} clusters: between 1 and 9 are possible", spec.clusters));
        }
        if spec.clusters == 1 {
            let federates = self.workload.iter().any(|one| one.workload().needs_several_clusters());
            return if federates {
                Err("a federation needs `cluster.clusters`".into())
            } else {
                Ok(())
            };
        }
        if spec.system != System::Flurm || spec.accounting != Accounting::Flurmdbd {
            return Err("several clusters need `accounting = \"flurmdbd\"`".into());
        }
        if !(1..=1_000).contains(&spec.nodes) {
            return Err("each of several clusters has between 1 and 1000 nodes".into());
        }
        if self.needs_full_world() || self.expect.core.is_some() {
            return Err("several clusters have no membership changes, upgrades or `core`".into());
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        if self.description.trim().is_empty() {
            return Err("`description` must not be empty".into());
        }
        let controllers = self.cluster.controllers;
        if !(1..=9).contains(&controllers) {
            return Err(format!("{controllers} controllers: between 1 and 9 are possible"));
        }
        self.check_clusters()?;
        crate::oracle::validate(&self.expect.oracles)?;
        let mut marks = self.expect.reached.iter().chain(&self.expect.rarely_reached);
        if let Some(mark) = marks.find(|mark| !crate::marks::KNOWN.contains(&mark.as_str())) {
            return Err(format!("unknown mark `{mark}`; see sim/marks.rs"));
        }
        if self.plan.is_some() && !self.fault.is_empty() {
            return Err("a scenario has `fault` or `plan`, not both".into());
        }
        let late = |planned: &Planned| planned.at > self.faults_for.high();
        if self.planned()?.unwrap_or_default().iter().any(late) {
            return Err("a planned fault starts after `faults_for` has elapsed".into());
        }
        if let Some(core) = self.expect.core {
            let all = self.cluster.controllers;
            if core.controllers > all || core.controllers * 2 <= all {
                return Err(format!(
                    "`core.controllers` must be a majority of the {all} controllers"
                ));
            }
            if core.nodes == 0 || core.nodes > self.cluster.nodes {
                return Err("`core.nodes` must be between 1 and `cluster.nodes`".into());
            }
        }
        let kinds = [
            "unsettled",
            "panic",
            "workload_check",
            crate::run::ENGINES_DIFFER,
            crate::steps::NAME,
            crate::replicas::NAME,
        ];
        let is_kind = |kind: &str| kinds.contains(&kind) || crate::oracle::NAMES.contains(&kind);
        if let Some(kind) = self.expect.caught_by.as_deref().filter(|kind| !is_kind(kind)) {
            return Err(format!("unknown failure kind `{kind}` in `caught_by`"));
        }
        if let Some(bug) = &self.expect.planted {
            if self.expect.within_seeds.is_none() || self.expect.caught_by.is_none() {
                return Err("a planted bug needs `caught_by` and `within_seeds`".into());
            }
            if !flurm_base::planted::known(bug) {
                return Err(format!("unknown planted bug `{bug}`"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str = r#"
        description = "A client that gets no answer retries; the job must exist once."
        cluster = { controllers = 3, nodes = 8 }
        [[workload]]
        name = "submit_with_retry"
        clients = 4
        jobs = 200
        [[fault]]
        name = "kill_controller"
        who = "leader"
        when = "after_commit_before_reply"
        down_for = "5s..40s"
        [expect]
        oracles = ["job_exists_once", "no_double_launch"]
        settles_within = "3m"
    "#;

    #[test]
    fn the_example_of_the_house_style_is_a_scenario() {
        let scenario = Scenario::parse(SMALL).unwrap();
        assert_eq!(scenario.expect.settles_within, SpanRange::secs(180, 180));
        assert_eq!(scenario.cluster.nodes, 8);
    }

    #[test]
    fn unknown_keys_and_names_are_refused() {
        let refused = |from: &str, to: &str| Scenario::parse(&SMALL.replace(from, to)).unwrap_err();
        assert!(refused("clients = 4", "client = 4").contains("client"));
        assert!(refused("kill_controller", "kill_all").contains("kill_all"));
        assert!(refused("\"3m\"", "\"3\"").contains("needs a unit"));
        assert!(refused("no_double_launch", "no_luck").contains("no_luck"));
        assert!(refused("description =", "tale =").contains("tale"));
        assert!(refused("nodes = 8", "clusters = 3").contains("flurmdbd"));
        assert!(refused("nodes = 8", "clusters = 0").contains("between 1 and 9"));
        assert!(refused("submit_with_retry", "submit_federated").contains("cluster.clusters"));
        let planted = refused("[expect]", "[expect]\nplanted = \"x\"");
        assert!(planted.contains("caught_by"), "{planted}");
    }
}
