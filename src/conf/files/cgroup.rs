//! cgroup.conf: resource constraints on job processes (cgroup.conf(5)).

use std::collections::BTreeMap;

use flurm_base::Bounds;

use crate::Release;
use crate::diagnostic::{Diagnostic, Report};
use crate::keys::key::Key;
use crate::keys::table;
use crate::syntax::source::{self, Loader, LocatedValue, Source};
use crate::syntax::value;

/// Bytes of a megabyte.
const MB: u64 = 1 << 20;
/// Keys that Slurm does not show.
const HIDDEN: [&str; 6] = [
    "AllowedDevicesFile",
    "CgroupReleaseAgentDir",
    "MemoryLimitEnforcement",
    "MemoryLimitThreshold",
    "SignalChildrenProcesses",
    "TaskAffinity",
];
/// 100%, in tenths of a percent.
const WHOLE: u64 = 1_000;

/// The settings of cgroup.conf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CgroupConf {
    /// `ConstrainCores`.
    pub constrain_cores: bool,
    /// `ConstrainDevices`.
    pub constrain_devices: bool,
    /// `ConstrainRAMSpace`.
    pub constrain_ram: bool,
    /// `ConstrainSwapSpace`.
    pub constrain_swap: bool,
    /// `AllowedRAMSpace`, in tenths of a percent of the allocated memory.
    pub allowed_ram: u64,
    /// `AllowedSwapSpace`, in tenths of a percent of the allocated memory.
    pub allowed_swap: u64,
    /// `MaxRAMPercent`, in tenths of a percent of the node's memory.
    pub max_ram: u64,
    /// `MaxSwapPercent`, in tenths of a percent of the node's memory, on top of `MaxRAMPercent`.
    pub max_swap: u64,
    /// `MinRAMSpace`, MB.
    pub min_ram_mb: u64,
    /// `IgnoreSystemd`.
    pub ignore_systemd: bool,
    /// `IgnoreSystemdOnFailure`.
    pub ignore_systemd_on_failure: bool,
    /// `EnableControllers`.
    pub enable_controllers: bool,
    has_job_id_paths: bool,
    /// The file's values in display form; `None` if there is no file.
    settings: Option<BTreeMap<&'static str, String>>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl CgroupConf {
    /// Reads cgroup.conf at `path`.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::CGROUP, load, path, &mut report);
        let warnings = report.into_result()?;
        Ok(Self { warnings, ..Self::of(&source) })
    }

    fn of(source: &Source) -> Self {
        let number = |name: &str| source.number(table::CGROUP, name).unwrap_or(0);
        let text = |(key, values): (&&'static str, &Vec<LocatedValue>)| {
            Some((*key, values.last()?.value.text.clone()))
        };
        Self {
            constrain_cores: number("ConstrainCores") == 1,
            constrain_devices: number("ConstrainDevices") == 1,
            constrain_ram: number("ConstrainRAMSpace") == 1,
            constrain_swap: number("ConstrainSwapSpace") == 1,
            allowed_ram: number("AllowedRAMSpace"),
            allowed_swap: number("AllowedSwapSpace"),
            max_ram: number("MaxRAMPercent"),
            max_swap: number("MaxSwapPercent"),
            min_ram_mb: number("MinRAMSpace"),
            ignore_systemd: number("IgnoreSystemd") == 1,
            ignore_systemd_on_failure: number("IgnoreSystemdOnFailure") == 1,
            enable_controllers: number("EnableControllers") == 1,
            has_job_id_paths: number("CgroupJobIdPaths") == 1,
            settings: Some(source.settings.iter().filter_map(text).collect()),
            warnings: Vec::new(),
        }
    }

    /// Returns the value of a key, if the file sets one.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.settings.as_ref()?.get(key).map(String::as_str).filter(|text| !text.is_empty())
    }

    /// `CgroupJobIdPaths`.
    pub fn has_job_id_paths(&self) -> bool {
        self.has_job_id_paths
    }

    /// Returns the sorted entries for `scontrol show config` of `release` (`cgroup_get_conf_list`).
    /// Empty if there is no file.
    pub fn shown(&self, release: Release) -> Vec<(&'static str, String)> {
        let Some(settings) = &self.settings else { return Vec::new() };
        let hidden = |key: &&Key| HIDDEN.contains(&key.name);
        let known = table::CGROUP.iter().filter(|key| (key.since..=key.until).contains(&release));
        let one = |key: &'static Key| {
            let usual = || value::read(key.kind, key.default).map(|value| value.text).ok();
            let text = settings.get(key.name).cloned().or_else(usual).unwrap_or_default();
            let unit = match key.name {
                "MinRAMSpace" | "MinKmemSpace" if release < Release::V24_05 => " MB",
                "MinRAMSpace" => "MB",
                "SystemdTimeout" => " ms",
                _ => "",
            };
            (key.name, if text.is_empty() { "(null)".to_owned() } else { format!("{text}{unit}") })
        };
        let mut all: Vec<_> = known.filter(|key| !hidden(key)).map(one).collect();
        all.sort_unstable();
        all
    }

    /// Sets the configured memory limits for an allocation of `allocated_mb` (0 means all memory)
    /// on a node with `node_mb` (`task_cgroup_memory.c`).
    pub fn hold_memory(&self, bounds: &mut Bounds, allocated_mb: u64, node_mb: u64) {
        if !self.constrain_ram && !self.constrain_swap {
            return;
        }
        let share = |mb: u64, tenths: u64| {
            let bytes = u128::from(mb) * u128::from(MB) * u128::from(tenths) / u128::from(WHOLE);
            u64::try_from(bytes).unwrap_or(u64::MAX)
        };
        let least = self.min_ram_mb.saturating_mul(MB);
        let most = share(node_mb, self.max_ram).max(least);
        let most_with_swap = most.saturating_add(share(node_mb, self.max_swap));
        let given = if allocated_mb == 0 { node_mb } else { allocated_mb };
        let allowed = if self.constrain_ram { self.allowed_ram } else { WHOLE };
        let memory = share(given, allowed).clamp(least, most);
        let with_swap = memory.saturating_add(share(given, self.allowed_swap));
        let with_swap = with_swap.clamp(least, most_with_swap);
        bounds.memory = Some(if self.constrain_ram { memory } else { with_swap });
        bounds.memory_and_swap = self.constrain_swap.then_some(with_swap);
    }
}

impl Default for CgroupConf {
    /// The settings when there is no cgroup.conf.
    fn default() -> Self {
        Self { settings: None, ..Self::of(&Source::default()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> CgroupConf {
        CgroupConf::parse(&|_| Ok(text.to_owned()), "cgroup.conf").expect(text)
    }

    fn limits(text: &str, allocated_mb: u64) -> (Option<u64>, Option<u64>) {
        let mut bounds = Bounds::default();
        parse(text).hold_memory(&mut bounds, allocated_mb, 1_000);
        (bounds.memory.map(|b| b / MB), bounds.memory_and_swap.map(|b| b / MB))
    }

    #[test]
    fn memory_limits_follow_the_man_page() {
        assert_eq!(limits("", 100), (None, None));
        assert_eq!(limits("ConstrainRAMSpace=yes", 100), (Some(100), None));
        assert_eq!(limits("ConstrainRAMSpace=yes", 0), (Some(1_000), None));
        assert_eq!(limits("ConstrainRAMSpace=yes\nAllowedRAMSpace=110.5", 100), (Some(110), None));
        assert_eq!(limits("ConstrainRAMSpace=yes\nMaxRAMPercent=20", 500), (Some(200), None));
        // Slurm's default `MinRAMSpace`, which leaves room for the step daemon.
        assert_eq!(limits("ConstrainRAMSpace=yes", 3), (Some(30), None));
        let both = "ConstrainRAMSpace=yes\nConstrainSwapSpace=yes\nAllowedSwapSpace=10";
        assert_eq!(limits(both, 100), (Some(100), Some(110)));
        let swap = "ConstrainSwapSpace=yes\nAllowedSwapSpace=10";
        assert_eq!(limits(swap, 100), (Some(110), Some(110)));
    }

    #[test]
    fn values_are_formatted_like_slurm() {
        let conf = parse("ConstrainCores=yes\nAllowedSwapSpace=2.25");
        let of = |name: &str, release| {
            let mut shown = conf.shown(release).into_iter();
            shown.find(|(key, _)| *key == name).map(|(_, value)| value)
        };
        for (name, old, new) in [
            ("ConstrainCores", Some("yes"), Some("yes")),
            ("AllowedRAMSpace", Some("100.0%"), Some("100.0%")),
            ("AllowedSwapSpace", Some("2.2%"), Some("2.2%")),
            ("MinRAMSpace", Some("30 MB"), Some("30MB")),
            ("MemorySwappiness", Some("(null)"), Some("(null)")),
            ("CgroupAutomount", Some("no"), None),
            ("SystemdTimeout", None, Some("1000 ms")),
        ] {
            let message = [Release::V22_05, Release::V26_05].map(|release| of(name, release));
            assert_eq!(message, [old, new].map(|text| text.map(str::to_owned)), "{name}");
        }
        assert_eq!(CgroupConf::default().shown(Release::V26_05), []);
    }

    #[test]
    fn errors_have_a_location() {
        let wrong =
            CgroupConf::parse(&|_| Ok("ConstrainRAMSpace=perhaps".to_owned()), "cgroup.conf");
        assert!(wrong.unwrap_err()[0].to_string().contains("cgroup.conf:1:"));
        let wrong = CgroupConf::parse(&|_| Ok("AllowedRAMSpace=much".to_owned()), "cgroup.conf");
        assert!(wrong.unwrap_err()[0].to_string().contains("percent"));
    }
}
