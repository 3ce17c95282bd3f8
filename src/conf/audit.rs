//! Lists what each setting of a file does on FLURM, for `flurm conf check`.

use std::io;

use crate::diagnostic::{Place, Report};
use crate::keys::effect::Effect;
use crate::keys::key::Key;
use crate::syntax::lines::{self, Content};
use crate::syntax::source::{self, Loader};

/// A key, or one option of a key, with its effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// Where it is set.
    pub place: Place,
    /// The key.
    pub key: String,
    /// The name of the option, if the key's options differ in their effect.
    pub option: Option<String>,
    /// Whether it is honoured, unnecessary or not enforced.
    pub effect: Effect,
}

/// Returns the verdicts on the valid settings of the file at `path` and its includes, whose keys
/// are `table`. A setting that several lines repeat is listed once.
pub fn audit(table: &'static [Key], load: Loader<'_>, path: &str) -> Vec<Verdict> {
    source::read(table, load, path, &mut Report::default()).verdicts
}

/// Returns the keys of a `key=value` file that FLURM has no use for, all as not enforced.
///
/// # Errors
/// The file could not be read.
pub fn audit_unread(load: Loader<'_>, path: &str) -> io::Result<Vec<Verdict>> {
    let mut verdicts: Vec<Verdict> = Vec::new();
    let text = load(path)?.replace("\r\n", "\n").replace('\r', "\n");
    for line in lines::logical_lines(crate::syntax::encoding::without_mark(&text).0) {
        let (key, at) = match line.content() {
            Content::Include(name) => ("Include".to_owned(), name),
            Content::Pairs(pairs, _) => match pairs.into_iter().next() {
                Some(pair) => (pair.key.text.clone(), pair.key),
                None => continue,
            },
        };
        if verdicts.len() < source::VERDICTS_MAX && verdicts.iter().all(|one| one.key != key) {
            let place = source::place(path, &at);
            verdicts.push(Verdict { place, key, option: None, effect: Effect::NotEnforced });
        }
    }
    Ok(verdicts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table;

    fn verdicts(text: &str) -> Vec<String> {
        let short = |one: Verdict| {
            let effect = match one.effect {
                Effect::Honoured => "yes",
                Effect::Unnecessary(_) => "unnecessary",
                Effect::NotEnforced => "no",
                Effect::Refused => "refused",
            };
            format!("{} {effect}", one.option.unwrap_or(one.key))
        };
        let all = audit(table::GLOBAL, &|_| Ok(text.to_owned()), "slurm.conf");
        all.into_iter().map(short).collect()
    }

    #[test]
    fn each_option_has_its_own_effect() {
        let found =
            verdicts("SchedulerParameters=BF_MAX_JOB_USER=5,bf_window=60,bf_one_resv_per_job");
        assert_eq!(
            found,
            ["BF_MAX_JOB_USER yes", "bf_window unnecessary", "bf_one_resv_per_job no"]
        );
        assert_eq!(verdicts("SchedulerParameters=bf_interval=-1"), ["bf_interval yes"]);
        assert_eq!(verdicts("TopologyPlugin=tree"), ["tree yes"]);
        assert_eq!(verdicts("AuthInfo=/run/munge.2"), ["/run/munge.2 yes"]);
    }

    #[test]
    fn keys_are_listed_once_and_old_names_work_like_the_new() {
        let text = "NodeName=a Procs=2 BcastAddr=x\nNodeName=b Procs=4\nSlurmctldTimeout=5\n\
                    VSizeFactor=0";
        let expected = [
            "NodeName yes",
            "Procs yes",
            "BcastAddr no",
            "SlurmctldTimeout unnecessary",
            "VSizeFactor yes",
        ];
        assert_eq!(verdicts(text), expected);
    }
}
