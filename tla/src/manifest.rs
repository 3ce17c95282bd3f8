//! Schema of `manifest.toml`: the checks and their expected results.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

/// All checks.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// Model checker runs, in file order.
    pub check: Vec<Check>,
    /// Trace validation of simulations.
    pub histories: Histories,
}

/// Simulation histories that TLC validates.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Histories {
    /// Runs whose histories must all be accepted.
    pub sample: Vec<Sample>,
    /// Mutations that must be rejected.
    pub altered: Vec<Altered>,
    /// For each scenario of `scenarios/negative`, the names that may reject its history.
    pub planted: BTreeMap<String, Vec<String>>,
    /// First seed to try, for scenarios whose bug is slow to find from seed 0.
    #[serde(default)]
    pub from_seed: BTreeMap<String, u64>,
}

/// Simulations to run.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sample {
    /// Scenario files.
    pub scenarios: Vec<String>,
    /// `full` or `light`.
    pub world: String,
    /// Seeds per scenario.
    pub seeds: u64,
    /// Seeds per scenario with `--deep`.
    pub deep_seeds: u64,
}

/// A mutation of a history.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Altered {
    /// The specification of which it is a history.
    #[serde(default = "step")]
    pub spec: String,
    /// Kind of the event or command to mutate.
    pub event: String,
    /// Mutation applied to the first such event; `crate::alter` lists the values.
    pub how: String,
    /// Actions or invariants, one of which must reject the mutant.
    pub refused: Vec<String>,
}

/// One configuration of one specification.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// Name of the specification's directory and module.
    pub spec: String,
    /// The configuration: `<spec>/<config>.cfg`.
    pub config: String,
    /// Expected number of distinct states; all properties must hold.
    pub states: Option<u64>,
    /// This invariant, action property or liveness property must not hold.
    pub violates: Option<String>,
    /// Alias of the abstract specification in a refinement check; the property is `Refines<alias>`.
    pub refines: Option<String>,
    /// Skips tla-checker, giving the reason (usually its run time).
    pub first_only: Option<String>,
    /// Accepted and ignored: tla-checker always runs only with `--deep`.
    #[serde(default)]
    pub second_deep: bool,
    /// CPU time per checker, seconds. Only a guard against hangs, so keep it generous.
    #[serde(default = "limit_default")]
    pub limit_s: u64,
    /// Checked by `--deep` only: larger constants.
    #[serde(default)]
    pub deep: bool,
    /// Also explores the implementation with the same constants; the state graphs must be equal.
    #[serde(default)]
    pub walk: bool,
    /// Bugs of `flurm_base::planted`, each of which must make the graphs differ.
    #[serde(default)]
    pub(crate) planted: Vec<String>,
}

fn step() -> String {
    "Step".into()
}

const fn limit_default() -> u64 {
    900
}

impl Manifest {
    /// Reads the manifest in `dir`.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn read(dir: &Path) -> Result<Self, String> {
        let path = dir.join("manifest.toml");
        let context = |error: &dyn std::fmt::Display| format!("{}: {error}", path.display());
        let text = std::fs::read_to_string(&path).map_err(|error| context(&error))?;
        let manifest: Self = toml::from_str(&text).map_err(|error| context(&error))?;
        for check in &manifest.check {
            if check.states.is_some() == check.violates.is_some() {
                let text = format!("{}: either `states` or `violates`", check.name());
                return Err(context(&text));
            }
        }
        Ok(manifest)
    }
}

impl Check {
    /// Specification and configuration.
    pub fn name(&self) -> String {
        format!("{}/{}", self.spec, self.config)
    }
}
