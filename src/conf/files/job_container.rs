//! job_container.conf: the private directories of each job (job_container.conf(5)).

use std::collections::BTreeMap;
use std::path::Path;

use flurm_base::{Hostlist, Span};

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::keys::key::{self, Key, Kind, U32};
use crate::syntax::fields::list;
use crate::syntax::source::{self, Loader, LocatedValue, Record};
use crate::syntax::value;

const DIRS: &str = "/tmp,/dev/shm";
/// Default timeout of the scripts, seconds.
const WAIT_S: u64 = 10;

const FIELDS: [Key; 11] = [
    Key::new("AutoBasePath", Kind::Flag).honoured(),
    Key::new("BasePath", Kind::Text).honoured(),
    Key::new("CloneNSEpilog", Kind::Text).honoured(),
    Key::new("CloneNSEpilog_Wait", U32).honoured(),
    Key::new("CloneNSScript", Kind::Text).honoured(),
    Key::new("CloneNSScript_Wait", U32).honoured(),
    Key::new("Dirs", Kind::Text).honoured(),
    Key::new("EntireStepInNS", Kind::Flag).honoured(),
    Key::new("InitScript", Kind::Text).honoured(),
    Key::new("NodeName", Kind::Text).honoured(),
    Key::new("Shared", Kind::Flag).honoured(),
];

/// Any key may start a line, and any other may follow it.
pub(crate) const LINES: [Key; FIELDS.len()] = {
    let mut lines = FIELDS;
    let mut at = 0;
    while at < lines.len() {
        lines[at].kind = Kind::Line(&FIELDS);
        at += 1;
    }
    lines
};

type Values = BTreeMap<&'static str, LocatedValue>;

/// The settings of job_container.conf for one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobContainerConf {
    /// `BasePath`, with `%h` and `%n` unexpanded; `None` if the node has no private directories.
    pub base_path: Option<String>,
    /// `AutoBasePath`.
    pub creates_base_path: bool,
    /// `Dirs`.
    pub dirs: Vec<String>,
    /// `Shared`: the node's later mounts appear in the job.
    pub shared: bool,
    /// `EntireStepInNS`.
    pub entire_step: bool,
    /// `InitScript` and its timeout.
    pub init_script: Option<(String, Span)>,
    /// `CloneNSScript` and its timeout.
    pub clone_script: Option<(String, Span)>,
    /// `CloneNSEpilog` and its timeout.
    pub clone_epilog: Option<(String, Span)>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl JobContainerConf {
    /// Parses the file at `path` for the node named `node`.
    ///
    /// # Errors
    /// All diagnostics, if the syntax or a path is invalid.
    pub fn parse(load: Loader<'_>, path: &str, node: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(&LINES, load, path, &mut report);
        // Lines with a `BasePath` override the others, wherever those stand.
        let (mut all, mut own) = (Values::new(), Values::new());
        for record in &source.records {
            let values = values_of(record, &mut report);
            match (values.contains_key("BasePath"), values.get("NodeName")) {
                (false, None) => all.extend(values),
                (false, Some(_)) => {
                    report.error(&record.place, Some("NodeName"), "needs a BasePath")
                }
                (true, None) => own.extend(values),
                (true, Some(nodes)) => match Hostlist::parse(&nodes.value.text) {
                    Ok(hosts) if hosts.contains(node) => own.extend(values),
                    Ok(_) => {}
                    Err(error) => report.error(&nodes.place, Some("NodeName"), error.to_string()),
                },
            }
        }
        all.extend(own);
        let mut conf = Self::of(&all);
        conf.validate(&all, path, &mut report);
        conf.warnings = report.into_result()?;
        Ok(conf)
    }

    fn of(values: &Values) -> Self {
        let text = |key: &str| values.get(key).map(|written| written.value.text.clone());
        let number = |key: &str| values.get(key).and_then(|written| written.value.number);
        let script = |key: &str| {
            let wait = number(&format!("{key}_Wait")).unwrap_or(WAIT_S);
            text(key).filter(|path| !path.is_empty()).map(|path| (path, Span::secs(wait)))
        };
        Self {
            base_path: text("BasePath").filter(|path| !path.eq_ignore_ascii_case("none")),
            creates_base_path: number("AutoBasePath") == Some(1),
            dirs: list(text("Dirs").as_deref().unwrap_or(DIRS)),
            shared: number("Shared") == Some(1),
            entire_step: number("EntireStepInNS") == Some(1),
            init_script: script("InitScript"),
            clone_script: script("CloneNSScript"),
            clone_epilog: script("CloneNSEpilog"),
            warnings: Vec::new(),
        }
    }

    fn validate(&self, values: &Values, path: &str, report: &mut Report) {
        let Some(base) = &self.base_path else { return };
        let file = Place { file: path.to_owned(), ..Place::default() };
        let mut error = |key: &str, text: String| {
            report.error(values.get(key).map_or(&file, |written| &written.place), Some(key), text);
        };
        if !base.starts_with('/') {
            return error("BasePath", format!("`{base}` is neither an absolute path nor none"));
        }
        for dir in &self.dirs {
            if !dir.starts_with('/') || Path::new(dir).parent().is_none() {
                error("Dirs", format!("`{dir}` is not an absolute path below /"));
            } else if Path::new(dir).starts_with(base) {
                error("BasePath", format!("`{base}` must not contain {dir}, which is in Dirs"));
            }
        }
    }
}

/// Returns the values of a line, including the first.
fn values_of(record: &Record, report: &mut Report) -> Values {
    let mut values = record.fields.clone();
    let kind = key::find(&FIELDS, record.key).map_or(Kind::Text, |key| key.kind);
    match value::read(kind, &record.name) {
        Ok(value) => {
            values.insert(record.key, LocatedValue { value, place: record.place.clone() });
        }
        Err(error) => report.error(&record.place, Some(record.key), error.to_string()),
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, node: &str) -> Result<JobContainerConf, Vec<Diagnostic>> {
        JobContainerConf::parse(&|_| Ok(text.to_owned()), "job_container.conf", node)
    }

    #[test]
    fn a_node_line_overrides_the_global_settings() {
        let text = "AutoBasePath=true BasePath=/a\nNodeName=n[2-3] BasePath=/b/%n Dirs=/var/tmp\n\
            NodeName=n4 BasePath=none\nShared=true\nDirs=/tmp,/x\n";
        let [one, two, four] = ["n1", "n2", "n4"].map(|node| parse(text, node).unwrap());
        assert_eq!((one.base_path.as_deref(), one.dirs.join(",")), (Some("/a"), "/tmp,/x".into()));
        assert_eq!(two.base_path.as_deref(), Some("/b/%n"));
        assert_eq!(two.dirs, ["/var/tmp"]);
        assert!(two.creates_base_path && two.shared && !two.entire_step);
        assert_eq!(four.base_path, None);
        assert_eq!(parse("BasePath=/a", "n1").unwrap().dirs, ["/tmp", "/dev/shm"]);
    }

    #[test]
    fn invalid_files_are_rejected() {
        for text in [
            "BasePath=scratch",
            "BasePath=/tmp",
            "BasePath=/a Dirs=tmp",
            "BasePath=/a Dirs=/",
            "NodeName=n1 Dirs=/tmp",
            "NodeName=n[ BasePath=/a",
            "AutoBasePath=perhaps\nBasePath=/a",
            "BasPath=/a",
        ] {
            assert!(parse(text, "n1").is_err(), "{text}");
        }
    }
}
