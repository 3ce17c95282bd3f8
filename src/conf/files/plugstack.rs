//! plugstack.conf: the stack of SPANK plugins (spank(8)).

use flurm_base::spank::Plugin;

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::slurm::conf::Conf;

/// Where Slurm's packages install plugins. Its own default is fixed when it is built.
const PLUGIN_DIRS: [&str; 5] = [
    "/usr/lib64/slurm",
    "/usr/lib/slurm",
    "/usr/lib/x86_64-linux-gnu/slurm-wlm",
    "/usr/lib/aarch64-linux-gnu/slurm-wlm",
    "/usr/local/lib/slurm",
];

/// A line of plugstack.conf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StackLine {
    /// `required` or `optional`.
    Plugin(Plugin),
    /// `include`: a glob of further files, resolved against the directory of the including file.
    Include(String),
}

/// One file of the plugin stack. The caller expands its includes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlugStack {
    /// The valid lines, in order.
    pub lines: Vec<StackLine>,
    /// The invalid lines, which Slurm skips too.
    pub warnings: Vec<Diagnostic>,
}

impl PlugStack {
    /// Returns the path of the first file: `PlugStackConfig`, or plugstack.conf beside slurm.conf.
    pub fn path(conf: &Conf, slurm_conf: &str) -> String {
        match conf.text("PlugStackConfig") {
            "" => beside(slurm_conf, "plugstack.conf"),
            path => beside(slurm_conf, path),
        }
    }

    /// Returns the directories in which to look for a plugin without an absolute path.
    pub fn plugin_dirs(conf: &Conf) -> Vec<String> {
        match conf.is_set("PluginDir") {
            true => conf.text("PluginDir").split(':').map(str::to_owned).collect(),
            false => PLUGIN_DIRS.map(str::to_owned).to_vec(),
        }
    }

    /// Parses `text`, the contents of the file at `path`.
    pub fn parse(text: &str, path: &str) -> Self {
        let mut report = Report::default();
        let mut lines = Vec::new();
        for (line, text) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let mut words = text.split('#').next().unwrap_or_default().split_whitespace();
            let Some(kind) = words.next() else { continue };
            let problem = match (kind, words.next()) {
                ("include", Some(glob)) => {
                    lines.push(StackLine::Include(beside(path, glob)));
                    continue;
                }
                ("required" | "optional", Some(plugin)) => {
                    lines.push(StackLine::Plugin(Plugin {
                        path: plugin.to_owned(),
                        required: kind == "required",
                        arguments: words.map(str::to_owned).collect(),
                    }));
                    continue;
                }
                ("include" | "required" | "optional", None) => "needs a path",
                _ => "is not one of required, optional, include",
            };
            let place = Place { file: path.to_owned(), line, column: 1, length: 0 };
            let word: String = kind.chars().take(40).collect();
            report.warning(&place, &word, format!("{problem}; the line is ignored"));
        }
        Self { lines, warnings: report.messages }
    }
}

/// Resolves `name` against the directory of `file`.
fn beside(file: &str, name: &str) -> String {
    match file.rsplit_once('/') {
        Some((dir, _)) if !name.starts_with('/') => format!("{dir}/{name}"),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugins_and_includes_keep_their_order() {
        let text = "# site\r\nrequired /p/a.so x=1\ty # note\r\n\ninclude d/*.conf\noptional b.so";
        let stack = PlugStack::parse(text, "/etc/slurm/plugstack.conf");
        let plugin = |path: &str, required, arguments: &[&str]| {
            let arguments = arguments.iter().map(ToString::to_string).collect();
            StackLine::Plugin(Plugin { path: path.to_owned(), required, arguments })
        };
        let include = StackLine::Include("/etc/slurm/d/*.conf".to_owned());
        let expected =
            [plugin("/p/a.so", true, &["x=1", "y"]), include, plugin("b.so", false, &[])];
        assert_eq!((stack.lines, stack.warnings), (expected.to_vec(), Vec::new()));
    }

    #[test]
    fn invalid_lines_are_reported_and_skipped() {
        let stack = PlugStack::parse("Required a.so\noptional\n", "p.conf");
        let lines: Vec<u32> = stack.warnings.iter().map(|warning| warning.place.line).collect();
        assert_eq!((stack.lines, lines), (Vec::new(), vec![1, 2]));
    }
}
