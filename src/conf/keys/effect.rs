//! The support status of a key, or of each option of a key that takes a list.

use crate::keys::key::{self, Key, Kind, Status};
use crate::keys::{tuning, unnecessary};
use crate::syntax::value;

/// The support status of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It works as Slurm's manual describes.
    Honoured,
    /// Nothing is lost without it, for this reason.
    Unnecessary(&'static str),
    /// It is accepted without effect, because it merely tunes or logs.
    NotEnforced,
    /// It is an error, because it would have no effect.
    Refused,
}

/// Returns the effects of setting `key` of `table` to `text`: one for the key, or one for each
/// option, with its name. Values are left out, because they may be secrets.
pub(crate) fn effects(
    table: &'static [Key],
    key: &Key,
    text: &str,
) -> Vec<(Option<String>, Effect)> {
    let key = key.renamed.and_then(|name| key::find(table, name)).unwrap_or(key);
    let effect = match key.status {
        Status::Honoured | Status::ByClients => Effect::Honoured,
        Status::Given(reason) | Status::Defunct(reason) => Effect::Unnecessary(reason),
        _ if is_default(key, text) => Effect::Honoured,
        Status::Tuning => Effect::NotEnforced,
        Status::Refused(_) => Effect::Refused,
        Status::Partly(honoured) => {
            let options = text.split([',', ';']).map(str::trim).filter(|part| !part.is_empty());
            let of = |option| (Some(name(option).to_owned()), of_option(key, honoured, option));
            return options.map(of).collect();
        }
    };
    vec![(None, effect)]
}

fn name(option: &str) -> &str {
    option.split('=').next().unwrap_or(option)
}

fn of_option(key: &Key, honoured: &[&str], option: &str) -> Effect {
    // A word may name a value too, and the type prefix of a plugin is optional.
    let is_named = |word: &&str| {
        let short = word.rsplit('/').next().unwrap_or(word);
        let forms = [(*word, option), (*word, name(option)), (short, option)];
        forms.iter().any(|(known, given)| known.eq_ignore_ascii_case(given))
    };
    // The older form of `socket=`.
    let is_socket = key.name == "AuthInfo" && option.starts_with('/');
    // The older form of `task=`.
    let is_interval = key.name == "JobAcctGatherFrequency" && option.parse::<u64>().is_ok();
    if is_socket || is_interval || honoured.iter().any(is_named) {
        return Effect::Honoured;
    }
    let group = unnecessary::of(key.name).find(|group| group.words.iter().any(is_named));
    match group {
        Some(group) => Effect::Unnecessary(group.reason),
        None if tuning::of(key.name).is_none_or(|words| words.iter().any(is_named)) => {
            Effect::NotEnforced
        }
        None => Effect::Refused,
    }
}

/// Returns whether a value equals the key's default. For a key without one, `…/none` and the empty
/// string count.
pub(crate) fn is_default(key: &Key, shown: &str) -> bool {
    let default = value::read(key.kind, key.default).map(|value| value.text);
    let none = shown.is_empty() || shown.eq_ignore_ascii_case("none") || shown.ends_with("/none");
    match (key.kind, default) {
        (_, Ok(default)) if !key.default.is_empty() => shown.eq_ignore_ascii_case(&default),
        (Kind::Flag, _) => shown == "no",
        (Kind::Text | Kind::Flags(_) | Kind::LooseFlags(_), _) => none,
        _ => false,
    }
}
