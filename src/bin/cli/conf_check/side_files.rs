//! The files beside slurm.conf: when a daemon reads each, and how it is validated.

use std::path::{Path, PathBuf};

use flurm_conf::key::Key;
use flurm_conf::{
    BurstConf, CgroupConf, Conf, DbdConf, Detect, Diagnostic, GresConf, HelpersConf, Loader,
    MpiConf, NodeConf, OciConf, ResourcesConf, SLURMDBD_KEYS, Severity, Topologies, associations,
    table,
};
use flurm_node::launch::NodeGres;

use super::findings::{Findings, about};
use super::{all, node_plugins, script};
use crate::conf_files::is_present;

/// The settings that select the side files to check.
pub(super) struct Site<'a> {
    pub(super) load: Loader<'a>,
    /// Path of slurm.conf.
    pub(super) path: &'a Path,
    pub(super) conf: &'a Conf,
    pub(super) embeds_accounting: bool,
    pub(super) has_flurmdbd: bool,
    pub(super) files_only: bool,
}

impl Site<'_> {
    fn beside(&self, name: &str) -> PathBuf {
        self.path.with_file_name(name)
    }

    fn has(&self, name: &str) -> bool {
        is_present(&self.beside(name))
    }

    fn check_script(&self, path: &str) -> Vec<Diagnostic> {
        match self.files_only {
            true => failure(path, (self.load)(path).map(drop)),
            false => failure(path, script::check(path)),
        }
    }

    fn has_bursts(&self) -> bool {
        self.conf.text("BurstBufferType").ends_with("lua")
    }
}

/// Whether a daemon reads a file.
enum Need {
    /// No, and Slurm would not either.
    Unused,
    /// If it exists.
    Optional,
    /// Yes, because of this setting.
    Required(&'static str),
    /// No, although Slurm would: its keys are not enforced.
    Unread,
}

impl Need {
    fn optional_if(is_read: bool) -> Self {
        if is_read { Self::Optional } else { Self::Unused }
    }

    fn required_if(is_read: bool, setting: &'static str) -> Self {
        if is_read { Self::Required(setting) } else { Self::Unused }
    }
}

/// A file in the directory of slurm.conf.
pub(super) struct SideFile {
    name: &'static str,
    need: fn(&Site<'_>) -> Need,
    /// Its keys, if it has the syntax of slurm.conf.
    keys: Option<&'static [Key]>,
    /// Returns the errors and warnings of the file at a path.
    validate: Check,
}

type Check = fn(&Site<'_>, &str) -> Vec<Diagnostic>;

/// Every side file but flurm.conf, on which some of them depend.
pub(super) const SIDE_FILES: &[SideFile] = &[
    SideFile::optional("associations.conf", None, accounts),
    SideFile {
        name: "gres.conf",
        need: |Site { conf, .. }| {
            let has_gres = conf.nodes.iter().any(|node| node.gres.is_some());
            Need::optional_if(has_gres || !conf.gres_types.is_empty())
        },
        keys: Some(table::GRES),
        validate: gres,
    },
    SideFile::optional("cgroup.conf", Some(table::CGROUP), cgroup),
    SideFile::optional("topology.yaml", None, |site, path| {
        topologies(site, path, Topologies::parse_yaml(site.load, path, site.conf))
    }),
    SideFile {
        name: "topology.conf",
        need: |site| {
            let is_read = flurm_ctld::has_switches(site.conf) && !site.has("topology.yaml");
            Need::required_if(is_read, "TopologyPlugin")
        },
        keys: Some(table::TOPOLOGY),
        validate: |site, path| {
            topologies(site, path, Topologies::parse_conf(site.load, path, site.conf))
        },
    },
    // Without either file, partitions and nodes can still name a topology.
    SideFile {
        name: "slurm.conf",
        need: |site| {
            Need::optional_if(!flurm_ctld::has_switches(site.conf) && !site.has("topology.yaml"))
        },
        keys: None,
        validate: |site, path| topologies(site, path, Topologies::without_file(site.conf)),
    },
    SideFile::optional("oci.conf", Some(table::OCI), |site, path| {
        all(OciConf::parse(site.load, path), |conf| conf.warnings)
    }),
    SideFile {
        name: "burst_buffer.conf",
        need: |site| Need::optional_if(site.has_bursts()),
        keys: Some(table::BURST),
        validate: burst,
    },
    SideFile {
        name: "burst_buffer_lua.conf",
        need: |site| Need::optional_if(site.has_bursts() && !site.has("burst_buffer.conf")),
        keys: Some(table::BURST),
        validate: burst,
    },
    SideFile {
        name: "burst_buffer.lua",
        need: |site| Need::required_if(site.has_bursts(), "BurstBufferType"),
        keys: None,
        validate: |site, path| failure(path, (site.load)(path).map(drop)),
    },
    SideFile {
        name: "job_submit.lua",
        need: |site| {
            let has_lua = site.conf.job_submit_plugins.iter().any(|name| name.ends_with("lua"));
            Need::required_if(has_lua, "JobSubmitPlugins")
        },
        keys: None,
        validate: |site, path| site.check_script(path),
    },
    SideFile {
        name: "site_factor.lua",
        need: |site| Need::required_if(site.conf.has_site_factor_lua(), "PrioritySiteFactorPlugin"),
        keys: None,
        validate: |site, path| site.check_script(path),
    },
    SideFile {
        name: "slurmdbd.conf",
        need: |site| match site.has_flurmdbd {
            true => Need::Required("--dbd"),
            false => Need::optional_if(site.embeds_accounting),
        },
        keys: Some(SLURMDBD_KEYS),
        validate: |site, path| match site.has_flurmdbd {
            true => flurmdbd(site.load, path),
            false => all(DbdConf::parse(site.load, path), |conf| conf.warnings),
        },
    },
    SideFile {
        name: "job_container.conf",
        need: |site| Need::required_if(node_plugins::has_namespaces(site.conf), "NamespaceType"),
        keys: None,
        validate: |site, path| node_plugins::job_container(site.load, site.conf, path),
    },
    SideFile::unread("acct_gather.conf"),
    SideFile {
        name: "helpers.conf",
        need: |site| Need::required_if(HelpersConf::is_used(site.conf), "NodeFeaturesPlugins"),
        keys: Some(flurm_conf::HELPERS_KEYS),
        validate: |site, path| all(HelpersConf::parse(site.load, path), |conf| conf.warnings),
    },
    SideFile::optional("mpi.conf", Some(table::MPI), |site, path| {
        all(MpiConf::parse(site.load, path), |conf| conf.warnings)
    }),
    SideFile::optional("resources.yaml", None, |site, path| {
        all(ResourcesConf::parse(site.load, path, site.conf), |conf| conf.warnings)
    }),
];

impl SideFile {
    const fn optional(name: &'static str, keys: Option<&'static [Key]>, validate: Check) -> Self {
        Self { name, need: |_| Need::Optional, keys, validate }
    }

    const fn unread(name: &'static str) -> Self {
        Self { name, need: |_| Need::Unread, keys: None, validate: |_, _| Vec::new() }
    }

    /// Adds what there is to say about this file.
    pub(super) fn check(&self, site: &Site<'_>, findings: &mut Findings<'_>) {
        let path = site.beside(self.name);
        let path = &*path.to_string_lossy();
        match ((self.need)(site), site.has(self.name)) {
            (Need::Optional | Need::Required(_), true) => {
                findings.add(self.keys, path, (self.validate)(site, path));
            }
            (Need::Required(setting), false) => {
                let text = format!("does not exist, but {setting} needs it");
                findings.add(None, path, failure(path, Err(text)));
            }
            (Need::Unread, true) => findings.add_unread(path),
            (Need::Unused, _) | (Need::Optional | Need::Unread, false) => {}
        }
    }
}

/// Validates slurmdbd.conf as flurmdbd does, including its database settings.
pub(super) fn flurmdbd(load: Loader<'_>, path: &str) -> Vec<Diagnostic> {
    all(DbdConf::parse(load, path), |conf| {
        let storage = conf.storage().err().map(|error| *error);
        conf.warnings.into_iter().chain(storage).collect()
    })
}

fn failure(path: &str, result: Result<(), impl ToString>) -> Vec<Diagnostic> {
    result.err().map(|error| about(path, Severity::Error, error.to_string())).into_iter().collect()
}

fn with_warnings(mut found: Vec<Diagnostic>, path: &str, more: Vec<String>) -> Vec<Diagnostic> {
    found.extend(more.into_iter().map(|text| about(path, Severity::Warning, text)));
    found
}

fn accounts(site: &Site<'_>, path: &str) -> Vec<Diagnostic> {
    all(associations::parse(site.load, path), |parsed| {
        let unenforced = flurm_ctld::accounting::policy::unenforced(&parsed.associations);
        with_warnings(parsed.warnings, path, unenforced)
    })
}

fn burst(site: &Site<'_>, path: &str) -> Vec<Diagnostic> {
    all(BurstConf::parse(site.load, path), |conf| conf.warnings)
}

fn cgroup(site: &Site<'_>, path: &str) -> Vec<Diagnostic> {
    all(CgroupConf::parse(site.load, path), |mut conf| {
        let has_plugin = site.conf.task_plugins.iter().any(|name| name.ends_with("cgroup"));
        let constraints = [
            ("ConstrainCores", conf.constrain_cores),
            ("ConstrainDevices", conf.constrain_devices),
            ("ConstrainRAMSpace", conf.constrain_ram),
            ("ConstrainSwapSpace", conf.constrain_swap),
        ];
        for (key, _) in constraints.into_iter().filter(|(_, is_on)| *is_on && !has_plugin) {
            let text = "is not enforced without TaskPlugin=task/cgroup, as in Slurm";
            conf.warnings.push(Diagnostic {
                key: Some(key.to_owned()),
                ..about(path, Severity::Warning, text)
            });
        }
        conf.warnings
    })
}

/// Also builds each node's resources as flurmd does, unless they depend on detected devices.
fn gres(site: &Site<'_>, path: &str) -> Vec<Diagnostic> {
    all(GresConf::parse(site.load, path), |conf| {
        let is_static =
            |node: &&NodeConf| node.gres.is_some() && conf.detect_on(&node.name) == Detect::Off;
        let built = site.conf.nodes.iter().filter(is_static).try_for_each(|node| {
            let built = NodeGres::new(conf.of_node(&node.name).cloned().collect(), node);
            built.map(drop).map_err(|error| format!("node {}: {error}", node.name))
        });
        [conf.warnings, failure(path, built)].concat()
    })
}

fn topologies(
    site: &Site<'_>,
    path: &str,
    parsed: Result<Topologies, Vec<Diagnostic>>,
) -> Vec<Diagnostic> {
    all(parsed, |topologies| {
        let mut config = flurm_ctld::cluster_config(site.conf, 0);
        flurm_ctld::topology_names::configure(&mut config, site.conf, &topologies);
        with_warnings(topologies.warnings, path, config.misplaced())
    })
}
