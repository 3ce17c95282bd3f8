//! Drops the setting that `FLURM_IGNORE` names, so that `ci/honoured` can prove that its test then
//! fails. Release builds do not contain this module.

use std::sync::LazyLock;

use crate::KeyFile;
use crate::keys::key::Key;
use crate::syntax::lines::RawPair;

/// A [qualified](KeyFile::qualified) key, optionally with `=` and one of its values.
#[expect(clippy::disallowed_methods, reason = "must reach unit tests, which have no `main`")]
static IGNORED: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("FLURM_IGNORE").ok());

/// Returns the pairs of a line without the ignored setting.
pub(super) fn filter(table: &[Key], pairs: Vec<RawPair>) -> Vec<RawPair> {
    let Some(ignored) = IGNORED.as_deref() else { return pairs };
    let Some(file) = KeyFile::ALL.iter().find(|file| file.keys == table) else { return pairs };
    let (key, value) = ignored.split_once('=').unwrap_or((ignored, ""));
    let head = pairs.first().map(|pair| pair.key.text.clone());
    let mut kept = Vec::new();
    for (index, mut pair) in pairs.into_iter().enumerate() {
        let line = head.as_deref().filter(|_| index > 0);
        if file.qualified(line, &pair.key.text).eq_ignore_ascii_case(key) {
            let stays = |word: &&str| !value.is_empty() && !is_named(word, value);
            let words: Vec<&str> = pair.value.text.split(',').filter(stays).collect();
            match words.is_empty() {
                true if index == 0 && !file.is_flat => break,
                true => continue,
                false => pair.value.text = words.join(","),
            }
        }
        kept.push(pair);
    }
    kept
}

/// Whether `word` is `value`, apart from an argument and the type prefix of a plugin.
fn is_named(word: &str, value: &str) -> bool {
    let name = word.split(['=', ':']).next().unwrap_or(word);
    let short = value.rsplit('/').next().unwrap_or(value);
    [(word, value), (name, value), (name, short)].iter().any(|(a, b)| a.eq_ignore_ascii_case(b))
}
