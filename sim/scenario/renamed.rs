//! Released paths of scenario files that have been renamed.

use std::path::{Path, PathBuf};

const FILES: &[(&str, &str)] = &[
    ("anything_befalls_jobs.toml", "random_faults_batch_jobs.toml"),
    ("anything_befalls_steps.toml", "random_faults_steps.toml"),
    ("anything_befalls_the_planner.toml", "random_faults_scheduler.toml"),
    ("stated.toml", "baseline.toml"),
    ("a_word_stands_for_what_answered.toml", "manual_down_fences_live_node.toml"),
];

/// Returns `path`, or the file's present path if it has been renamed.
pub(crate) fn locate(path: &Path) -> PathBuf {
    let renamed = FILES.iter().find(|(old, _)| path.ends_with(old) && !path.exists());
    renamed.map_or_else(|| path.to_owned(), |(_, new)| path.with_file_name(new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Scenario, explicit::explicit};

    #[test]
    fn released_paths_load() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scenarios");
        for (old, _) in FILES {
            let loads = |tier: &&str| Scenario::load(&root.join(tier).join(old)).is_ok();
            assert!(["rare", "bench", "negative"].iter().any(loads), "{old}");
        }
    }

    #[test]
    fn released_keys_and_oracle_names_parse() {
        let text = r#"
            description = "Written for 0.2.0."
            trouble_for = "7s"
            expect = { oracles = ["over_means_gone"], seldom = ["a name did not resolve"] }
        "#;
        let saved = Scenario::parse(&explicit(text, 1).unwrap().to_string()).unwrap();
        assert_eq!(saved.trouble_for.high(), 7 * crate::world::SECOND);
        assert_eq!(saved.expect.seldom, ["a name did not resolve"]);
    }
}
