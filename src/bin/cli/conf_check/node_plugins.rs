//! Checks the files of what nodes set up around jobs: SPANK plugins and private directories.

use std::path::Path;

use flurm_conf::{Conf, Diagnostic, JobContainerConf, Loader, PlugStack, Severity};
use flurm_rt_tokio::Tokio;

use super::all;
use super::findings::about;

/// Reads plugstack.conf with its includes, and looks for each plugin without loading it.
pub(super) fn plugstack(conf: &Conf, slurm_conf: &Path) -> Vec<Diagnostic> {
    let path = PlugStack::path(conf, &slurm_conf.to_string_lossy());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let read = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
        runtime
            .block_on(async { flurm_host::plugstack::read(&Tokio::new(), conf, slurm_conf).await })
            .map_err(|error| error.to_string())
    });
    let (plugins, mut found) = match read {
        Ok(read) => read,
        Err(text) => return vec![about(&path, Severity::Error, text)],
    };
    let dirs = PlugStack::plugin_dirs(conf);
    for plugin in plugins {
        if !dirs.iter().any(|dir| Path::new(dir).join(&plugin.path).is_file()) {
            let severity = if plugin.required { Severity::Error } else { Severity::Warning };
            found.push(about(&path, severity, format!("{} is not on this machine", plugin.path)));
        }
    }
    found
}

/// Returns whether nodes need job_container.conf.
pub(super) fn has_namespaces(conf: &Conf) -> bool {
    flurm_node::namespace::is_configured(conf) == Ok(true)
}

/// Reports a `NamespaceType` with which no node starts.
pub(super) fn namespace_type(conf: &Conf, slurm_conf: &str) -> Vec<Diagnostic> {
    let error = flurm_node::namespace::is_configured(conf).err();
    error.map(|error| about(slurm_conf, Severity::Error, error.to_string())).into_iter().collect()
}

/// Validates job_container.conf for each node, and reports each finding once.
pub(super) fn job_container(load: Loader<'_>, conf: &Conf, path: &str) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for node in &conf.nodes {
        for one in all(JobContainerConf::parse(load, path, &node.name), |own| own.warnings) {
            if !found.contains(&one) {
                found.push(one);
            }
        }
    }
    found
}
