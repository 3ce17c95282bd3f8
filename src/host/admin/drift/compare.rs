//! Compares the reports of a [`Survey`], and words the differences.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::hostlist::compress;

use super::report::Checksums;
use super::{FilesReport, Survey};

/// Number of keys that a warning names.
const KEYS_MAX: usize = 8;
/// Stands for a difference that only the digest of a controller's files shows.
const REPLICATED: &str = "partitions, topology or other replicated settings";

/// The baseline for comparing the daemons' files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reference {
    /// The configuration in force.
    InForce,
    /// The leader's files, which a reconfigure puts in force.
    LeaderFiles,
}

/// The expected values of a report.
struct Expected<'a> {
    keys: &'a Checksums,
    digest: Option<u64>,
}

impl Survey {
    /// Returns a warning for each group of daemons whose files differ in the same way. A semicolon
    /// precedes its remedy.
    pub fn warnings(&self, reference: Reference) -> Vec<String> {
        let Some(leader) = self.of_leader() else { return Vec::new() };
        let expected = self.expected(leader, reference);
        // A reconfigure makes a configless node fetch its files again.
        let daemons = self.controllers.iter().chain(&self.nodes);
        let daemons = daemons.filter(|(_, it)| !it.is_copy || reference == Reference::InForce);
        let (mut invalid, mut groups) = (Vec::new(), BTreeMap::<_, Vec<&str>>::new());
        for (name, report) in daemons {
            match (&report.on_disk, &expected) {
                (None, _) => invalid.push(name.as_str()),
                (Some(keys), Some(expected)) => {
                    let differing = differences(report, keys, expected, reference);
                    groups.entry(differing).or_default().push(name.as_str());
                }
                (Some(_), None) => {}
            }
        }
        groups.remove(&BTreeSet::new());
        let warning =
            |(keys, names): (BTreeSet<&str>, Vec<&str>)| self.warning(&keys, &names, reference);
        let mut warnings: Vec<String> = groups.into_iter().map(warning).collect();
        if !invalid.is_empty() {
            let names = compress(invalid);
            warnings
                .push(format!("the files on {names} are invalid; run `flurm conf check` there"));
        }
        warnings
    }

    fn expected<'a>(
        &'a self,
        leader: &'a FilesReport,
        reference: Reference,
    ) -> Option<Expected<'a>> {
        let reports = || self.controllers.iter().map(|(_, report)| report);
        let is_uniform = !self.has_older_controller && reports().all(|it| it.build == leader.build);
        if reference == Reference::LeaderFiles {
            let digest = leader.digest.filter(|_| is_uniform);
            return Some(Expected { keys: leader.on_disk.as_ref()?, digest });
        }
        let digest = leader.digest_in_force.filter(|_| is_uniform);
        // A controller that has restarted with other files can become the leader.
        let has_loaded_others = leader.on_disk.as_ref() == Some(&leader.loaded)
            && digest.is_some_and(|digest| leader.digest != Some(digest));
        let other = reports().find(|report| has_loaded_others && report.digest == digest);
        Some(Expected { keys: &other.unwrap_or(leader).loaded, digest })
    }

    fn warning(&self, keys: &BTreeSet<&str>, names: &[&str], reference: Reference) -> String {
        let mut listed = keys.iter().take(KEYS_MAX).copied().collect::<Vec<_>>().join(", ");
        if keys.len() > KEYS_MAX {
            listed += " and more";
        }
        let (hosts, leader) = (compress(names.iter().copied()), &self.leader);
        let subject = match reference {
            Reference::InForce => "the configuration in force",
            Reference::LeaderFiles => "the leader's",
        };
        let remedy = match names.contains(&leader.as_str()) {
            true => {
                "`flurm conf diff` shows how, and `scontrol reconfigure` applies them".to_owned()
            }
            false => format!(
                "the cluster takes its configuration from the leader, {leader}, so copy the \
                 intended files to every host and run `scontrol reconfigure`"
            ),
        };
        format!("the files on {hosts} differ from {subject} in {listed}; {remedy}")
    }
}

fn differences<'a>(
    report: &'a FilesReport,
    on_disk: &'a Checksums,
    expected: &Expected<'a>,
    reference: Reference,
) -> BTreeSet<&'a str> {
    let keys = on_disk.keys().chain(expected.keys.keys());
    let differing = keys.filter(|key| on_disk.get(*key) != expected.keys.get(*key));
    let unloaded = report.edited.iter().filter(|_| reference == Reference::InForce);
    let mut all: BTreeSet<&str> = differing.chain(unloaded).map(String::as_str).collect();
    if all.is_empty() && report.digest.zip(expected.digest).is_some_and(|(own, it)| own != it) {
        all.insert(REPLICATED);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A controller that has loaded one value of a replicated key, and has another on disk.
    fn controller(loaded: u32, on_disk: u32) -> FilesReport {
        FilesReport {
            digest: Some(on_disk.into()),
            digest_in_force: Some(1),
            ..node(loaded, on_disk)
        }
    }

    fn node(loaded: u32, on_disk: u32) -> FilesReport {
        let keys = |value| Checksums::from([("MaxJobCount".to_owned(), value)]);
        let edited = Vec::from_iter((loaded != on_disk).then(|| "MaxJobCount".to_owned()));
        FilesReport {
            loaded: keys(loaded),
            on_disk: Some(keys(on_disk)),
            edited,
            ..Default::default()
        }
    }

    /// The leader is c3.
    fn survey(controllers: [FilesReport; 3], node: FilesReport) -> Survey {
        let named = (1..).zip(controllers).map(|(number, it)| (format!("c{number}"), it));
        Survey {
            controllers: named.collect(),
            nodes: vec![("n1".into(), node)],
            ..Survey::led_by("c3")
        }
    }

    fn hosts(survey: &Survey, reference: Reference) -> Vec<String> {
        let warnings = survey.warnings(reference);
        warnings.iter().map(|text| text.split(' ').nth(3).unwrap().to_owned()).collect()
    }

    #[test]
    fn the_hosts_that_differ_are_named() {
        let (same, other) = (|| controller(1, 1), || controller(2, 2));
        for (controllers, node, in_force, of_leader) in [
            ([same(), same(), same()], node(1, 1), "", ""),
            ([controller(1, 2), same(), same()], node(1, 1), "c1", "c1"),
            ([other(), same(), same()], node(1, 1), "c1", "c1"),
            ([same(), same(), controller(1, 2)], node(1, 1), "c3", "c[1-2],n1"),
            ([same(), same(), other()], node(1, 1), "c3", "c[1-2],n1"),
            ([same(), same(), same()], node(2, 1), "n1", ""),
            ([same(), same(), same()], node(2, 2), "n1", "n1"),
            // After a rollback.
            ([other(), other(), other()], node(2, 2), "c[1-3]", ""),
        ] {
            let survey = survey(controllers, node);
            assert_eq!(hosts(&survey, Reference::InForce).concat(), in_force, "{survey:?}");
            assert_eq!(hosts(&survey, Reference::LeaderFiles).concat(), of_leader, "{survey:?}");
        }
    }

    #[test]
    fn digests_of_different_releases_are_not_compared() {
        let mut newer = FilesReport { digest: Some(9), ..controller(1, 1) };
        newer.build.cluster_version_max += 1;
        let survey = survey([newer, controller(1, 1), controller(1, 1)], node(1, 1));
        assert_eq!(survey.warnings(Reference::InForce), [""; 0]);
    }

    #[test]
    fn a_copy_that_a_reconfigure_replaces_is_not_reported_by_it() {
        let copy = FilesReport { is_copy: true, ..node(1, 1) };
        let survey = survey([controller(1, 2), controller(1, 2), controller(1, 2)], copy);
        assert_eq!(survey.warnings(Reference::LeaderFiles), [""; 0]);
    }
}
