//! helpers.conf: the features that `node_features/helpers` can change (helpers.conf(5)).

use std::collections::BTreeMap;

use flurm_base::{Hostlist, Span};
use serde::{Deserialize, Serialize};

use crate::Conf;
use crate::diagnostic::{Diagnostic, Report};
use crate::keys::key::{Key, Kind, U32};
use crate::syntax::fields::{Fields, list};
use crate::syntax::source::{self, Loader, Record};

/// Most changeable features. The controllers compare each with a job's constraint.
const FEATURES_MAX: usize = 1_024;

const LINE: &[Key] = &[
    Key::new("Feature", Kind::Text).honoured(),
    Key::new("Flags", Kind::Text).partly(&["rebootless"]),
    Key::new("Helper", Kind::Text).honoured(),
];

/// The keys of helpers.conf.
pub const KEYS: &[Key] = &[
    Key::new("AllowUserBoot", Kind::Text).honoured(),
    Key::new("BootTime", U32).default("300").unnecessary("ResumeTimeout limits a reboot"),
    Key::new("ExecTime", U32).default("10").honoured(),
    Key::new("Feature", Kind::Line(LINE)).honoured(),
    Key::new("MutuallyExclusive", Kind::Each).honoured(),
    Key::new("NodeName", Kind::Line(LINE)).honoured(),
];

/// What the controllers need of helpers.conf. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeatureRules {
    /// Each changeable feature, and whether it has `Flags=rebootless`.
    pub changeable: BTreeMap<String, bool>,
    /// The lists of `MutuallyExclusive`.
    pub exclusive: Vec<Vec<String>>,
    /// `AllowUserBoot`: names or UIDs; empty for all.
    pub users: Vec<String>,
}

/// A feature and the program that reports and activates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureHelper {
    /// The feature.
    pub feature: String,
    /// `Helper`.
    pub program: String,
    /// `NodeName`; `None` for all nodes.
    nodes: Option<Hostlist>,
}

/// The contents of helpers.conf.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HelpersConf {
    /// The rules for jobs.
    pub rules: FeatureRules,
    /// `ExecTime`.
    pub exec_time: Span,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
    helpers: Vec<FeatureHelper>,
}

impl HelpersConf {
    /// Whether slurm.conf selects the plugin.
    pub fn is_used(conf: &Conf) -> bool {
        list(conf.text("NodeFeaturesPlugins")).iter().any(|name| name.ends_with("helpers"))
    }

    /// Parses helpers.conf at `path`.
    ///
    /// # Errors
    /// All diagnostics, if any is an error.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(KEYS, load, path, &mut report);
        let mut conf = Self::default();
        // Slurm lists the features of all nodes first.
        for key in ["Feature", "NodeName"] {
            for record in source.records.iter().filter(|record| record.key == key) {
                conf.add(record, &mut report);
            }
        }
        let lists = source.settings.get("MutuallyExclusive").into_iter().flatten();
        conf.rules.exclusive = lists.map(|it| list(&it.value.text)).collect();
        conf.rules.users = list(source.last("AllowUserBoot").map_or("", |it| &it.value.text));
        conf.exec_time = Span::secs(source.number(KEYS, "ExecTime").unwrap_or(0).max(1));
        Ok(Self { warnings: report.into_result()?, ..conf })
    }

    /// The features of a node. Of several lines for one feature, the first counts.
    pub fn of_node(&self, node: &str) -> Vec<&FeatureHelper> {
        let mut own: Vec<&FeatureHelper> = Vec::new();
        for helper in &self.helpers {
            let applies = helper.nodes.as_ref().is_none_or(|all| all.iter().any(|it| it == node));
            if applies && own.iter().all(|other| other.feature != helper.feature) {
                own.push(helper);
            }
        }
        own
    }

    fn add(&mut self, record: &Record, report: &mut Report) {
        let none = BTreeMap::new();
        let fields = Fields::new(record, &none);
        let (features, nodes) = match record.key {
            "Feature" => (list(&record.name), None),
            _ => match Hostlist::parse(&record.name) {
                Ok(nodes) => (fields.list("Feature"), Some(nodes)),
                Err(error) => {
                    return report.error(&record.place, Some(record.key), error.to_string());
                }
            },
        };
        let program = fields.some_text("Helper").unwrap_or_default();
        if !program.starts_with('/') {
            report.error(fields.place("Helper"), Some("Helper"), "must be an absolute path");
        }
        if features.is_empty() {
            report.error(&record.place, Some("Feature"), "must name a feature");
        }
        let is_rebootless =
            fields.list("Flags").iter().any(|flag| flag.eq_ignore_ascii_case("rebootless"));
        for feature in features {
            if !is_valid(&feature) {
                let text = format!(
                    "`{feature}` must consist of letters, digits, `_`, `.` and `=`, and not begin \
                     with a digit or `.`"
                );
                return report.error(fields.place("Feature"), Some("Feature"), text);
            }
            self.rules.changeable.entry(feature.clone()).or_insert(is_rebootless);
            if self.rules.changeable.len() > FEATURES_MAX {
                let text = format!("there are more than {FEATURES_MAX} changeable features");
                return report.error(&record.place, Some("Feature"), text);
            }
            let (program, nodes) = (program.clone(), nodes.clone());
            self.helpers.push(FeatureHelper { feature, program, nodes });
        }
    }
}

fn is_valid(feature: &str) -> bool {
    feature.chars().all(|it| it.is_ascii_alphanumeric() || "_.=".contains(it))
        && !feature.starts_with(|it: char| it.is_ascii_digit() || it == '.')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<HelpersConf, Vec<Diagnostic>> {
        HelpersConf::parse(&|_| Ok(text.to_owned()), "helpers.conf")
    }

    #[test]
    fn a_node_has_the_features_of_all_nodes_and_its_own() {
        let conf = parse(
            "NodeName=a[1-2] Feature=nps1,nps2 Helper=/bin/nps\n\
             Feature=mig=on Helper=/bin/mig Flags=rebootless\n\
             MutuallyExclusive=nps1,nps2\nExecTime=60\nAllowUserBoot=ann,1001\n",
        )
        .unwrap();
        let names = |node| Vec::from_iter(conf.of_node(node).iter().map(|it| it.feature.clone()));
        assert_eq!(names("a2"), ["mig=on", "nps1", "nps2"]);
        assert_eq!(names("b1"), ["mig=on"]);
        assert_eq!(Vec::from_iter(conf.rules.changeable.values().copied()), [true, false, false]);
        assert_eq!(conf.rules.exclusive, [["nps1", "nps2"]]);
        assert_eq!((conf.exec_time, conf.rules.users.len()), (Span::secs(60), 2));
    }

    #[test]
    fn a_line_needs_valid_features_and_a_helper() {
        for text in [
            "Feature=a",
            "Feature=a Helper=relative",
            "Feature=1a Helper=/h",
            "Feature=a|b Helper=/h",
            "NodeName=n1 Helper=/h",
            "NodeName=n[ Feature=a Helper=/h",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
