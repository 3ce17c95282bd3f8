//! mpi.conf: settings of `--mpi=pmix` (mpi.conf(5)).

use flurm_base::Span;

use crate::diagnostic::{Diagnostic, Report};
use crate::keys::table;
use crate::syntax::source::{self, Loader, Source};

/// The settings of mpi.conf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MpiConf {
    /// `PMIxEnv`, as `NAME=value` entries.
    pub environment: Vec<String>,
    /// `PMIxCliTmpDirBase`.
    pub client_dir_base: Option<String>,
    /// `PMIxDebug`.
    pub debug: u64,
    /// `PMIxTimeout`.
    pub timeout: Span,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl MpiConf {
    /// Parses mpi.conf at `path`.
    ///
    /// # Errors
    /// All diagnostics, if one is an error.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::MPI, load, path, &mut report);
        if let Some(list) = source.last("PMIxEnv")
            && entries(&list.value.text).any(|entry| !is_assignment(entry))
        {
            report.warning(&list.place, "PMIxEnv", "an entry that is not NAME=value is ignored");
        }
        if let Some(base) = source.last("PMIxCliTmpDirBase")
            && base.value.text.starts_with(|first| first != '/')
        {
            report.error(&base.place, Some("PMIxCliTmpDirBase"), "must be an absolute path");
        }
        Ok(Self { warnings: report.into_result()?, ..Self::of(&source) })
    }

    fn of(source: &Source) -> Self {
        let text = |key| source.last(key).map_or("", |written| written.value.text.as_str());
        let number = |key| source.number(table::MPI, key).unwrap_or(0);
        let environment = entries(text("PMIxEnv")).filter(|entry| is_assignment(entry));
        Self {
            environment: environment.map(str::to_owned).collect(),
            client_dir_base: Some(text("PMIxCliTmpDirBase").to_owned()).filter(|it| !it.is_empty()),
            debug: number("PMIxDebug"),
            timeout: Span::secs(number("PMIxTimeout")),
            warnings: Vec::new(),
        }
    }
}

impl Default for MpiConf {
    /// The settings when there is no mpi.conf.
    fn default() -> Self {
        Self::of(&Source::default())
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(';').filter(|entry| !entry.is_empty())
}

fn is_assignment(entry: &str) -> bool {
    entry.find('=').is_some_and(|at| at > 0) && !entry.contains('\0')
}
