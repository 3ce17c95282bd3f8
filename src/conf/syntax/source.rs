//! Reads configuration files: follows `Include`, looks up each key and validates its value.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;

use crate::Release;
use crate::audit::Verdict;
use crate::diagnostic::{Place, Report};
use crate::keys::effect::{Effect, effects, is_default};
use crate::keys::key::{self, Key, Kind, Status};
use crate::keys::tuning;
use crate::syntax::encoding;
use crate::syntax::lines::{self, Content, RawPair, Token};
use crate::syntax::value::{self, Value};

/// Maximum file size, in bytes.
pub const FILE_BYTES_MAX: usize = 16 << 20;
/// Maximum `Include` depth.
pub const INCLUDE_DEPTH_MAX: usize = 16;
/// Maximum total number of files.
pub const FILES_MAX: usize = 1024;
/// Maximum number of distinct keys and options whose effect is kept.
pub(crate) const VERDICTS_MAX: usize = 1000;

/// Returns the contents of the file at a path.
pub type Loader<'a> = &'a dyn Fn(&str) -> io::Result<String>;

/// A value and its source location.
#[derive(Clone, Debug)]
pub(crate) struct LocatedValue {
    pub(crate) value: Value,
    pub(crate) place: Place,
}

/// A line such as `NodeName=n[1-4] CPUs=8`.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    pub(crate) key: &'static str,
    pub(crate) name: String,
    pub(crate) place: Place,
    pub(crate) fields: BTreeMap<&'static str, LocatedValue>,
}

/// The parsed contents of a file and its includes.
#[derive(Default)]
pub(crate) struct Source {
    /// Top-level keys; a repeatable key may have several values.
    pub(crate) settings: BTreeMap<&'static str, Vec<LocatedValue>>,
    /// Record lines, in order.
    pub(crate) records: Vec<Record>,
    /// The files that were read, in order.
    pub(crate) files: Vec<String>,
    /// Slurm's hash over all files, used to detect nodes with a different configuration.
    pub(crate) hash: u32,
    /// The effect of each key and option, where it is first set.
    pub(crate) verdicts: Vec<Verdict>,
}

impl Source {
    /// Returns the last value that the files give `key`.
    pub(crate) fn last(&self, key: &str) -> Option<&LocatedValue> {
        self.settings.get(key)?.last()
    }

    /// Returns the number of the key `name`, or else its default in `table`.
    pub(crate) fn number(&self, table: &'static [Key], name: &str) -> Option<u64> {
        self.last(name).and_then(|written| written.value.number).or_else(|| {
            let key = key::find(table, name).filter(|key| !key.default.is_empty())?;
            value::read(key.kind, key.default).ok()?.number
        })
    }
}

/// Returns the names on the `Include` lines of one file, as they are written.
pub fn includes(text: &str) -> Vec<String> {
    let name = |line: &lines::Logical| match line.content() {
        Content::Include(name) => Some(name.text),
        Content::Pairs(..) => None,
    };
    lines::logical_lines(encoding::without_mark(text).0).iter().filter_map(name).collect()
}

/// Reads `root` and what it includes.
pub(crate) fn read(
    table: &'static [Key],
    load: Loader<'_>,
    root: &str,
    report: &mut Report,
) -> Source {
    let dir = root.rfind('/').map_or("", |end| &root[..=end]).to_owned();
    let mut reader = Reader { table, load, dir, source: Source::default(), report };
    reader.file(root, &Place { file: root.to_owned(), ..Place::default() }, 0);
    reader.source
}

struct Reader<'a> {
    table: &'static [Key],
    load: Loader<'a>,
    /// Base directory of relative includes, with a trailing slash.
    dir: String,
    source: Source,
    report: &'a mut Report,
}

impl Reader<'_> {
    fn file(&mut self, path: &str, included_at: &Place, depth: usize) {
        let error = |report: &mut Report, text: String| report.error(included_at, None, text);
        if depth >= INCLUDE_DEPTH_MAX {
            let text = format!("includes are nested more than {INCLUDE_DEPTH_MAX} deep");
            return error(self.report, text);
        }
        if self.source.files.len() >= FILES_MAX {
            return error(self.report, format!("more than {FILES_MAX} files are included"));
        }
        let text = match (self.load)(path) {
            Ok(text) => text,
            Err(reason) => {
                return error(self.report, format!("could not read {path}: {reason}"));
            }
        };
        if text.len() > FILE_BYTES_MAX {
            return error(self.report, format!("{path} is larger than {FILE_BYTES_MAX} bytes"));
        }
        self.source.files.push(path.to_owned());
        let (text, is_marked) = encoding::without_mark(&text);
        let has_returns = encoding::has_bare_returns(text);
        // Slurm's commands read slurm.conf too, and fail on either.
        if key::find(self.table, "SlurmctldHost").is_some() && (is_marked || has_returns) {
            let what = if is_marked { "a byte order mark" } else { "lines that end with CR alone" };
            let place = Place { file: path.to_owned(), line: 1, column: 1, length: 1 };
            self.report.error(&place, None, format!("has {what}, which Slurm's commands reject"));
        }
        let text = &*if has_returns { Cow::Owned(text.replace('\r', "\n")) } else { text.into() };
        let mut summed = 0;
        for line in &lines::logical_lines(text) {
            let bytes = flurm_base::text::to_bytes(&text[summed..line.bytes_end]);
            self.source.hash = checksum(self.source.hash, &bytes);
            summed = line.bytes_end;
            match line.content() {
                Content::Include(name) => self.include(path, &name, depth),
                Content::Pairs(pairs, rest) => {
                    #[cfg(debug_assertions)]
                    let pairs = super::ignored::filter(self.table, pairs);
                    self.line(path, &pairs, rest.as_ref());
                }
            }
        }
    }

    fn include(&mut self, path: &str, name: &Token, depth: usize) {
        let place = place(path, name);
        let mut file = name.text.clone();
        if file.is_empty() || file.contains(char::is_whitespace) {
            return self.report.error(&place, Some("Include"), "expected one file name");
        }
        if file.contains('*') {
            let text = "wildcards are not supported: name each file";
            return self.report.error(&place, Some("Include"), text);
        }
        if file.contains("%c") {
            let Some(cluster) = self.source.last("ClusterName") else {
                let text = "%c needs ClusterName to be set on an earlier line";
                return self.report.error(&place, Some("Include"), text);
            };
            file = file.replace("%c", &cluster.value.text.to_ascii_lowercase());
        }
        let full = if file.starts_with('/') { file } else { format!("{}{file}", self.dir) };
        self.file(&full, &place, depth + 1);
    }

    fn line(&mut self, path: &str, pairs: &[RawPair], rest: Option<&Token>) {
        let found = pairs.first().map(|pair| (pair, key::find(self.table, &pair.key.text)));
        match found {
            Some((pair, Some(key))) => match key.kind {
                Kind::Line(fields) => self.record(path, key, fields, pairs),
                _ => {
                    self.setting(path, key, pair);
                    if let Some(next) = pairs.get(1) {
                        let place = place(path, &next.key);
                        let text = "must be on its own line (quote values with spaces)";
                        self.report.error(&place, Some(&next.key.text), text);
                    }
                }
            },
            Some((pair, None)) => self.unknown(path, self.table, None, &pair.key),
            None => {}
        }
        if let Some(rest) = rest {
            let text = format!("`{}` is not a `key=value`", shorten(&rest.text));
            self.report.error(&place(path, rest), None, text);
        }
    }

    fn setting(&mut self, path: &str, key: &'static Key, pair: &RawPair) {
        let Some(written) = self.check(path, self.table, key, pair) else { return };
        if let Some(name) = key.renamed {
            self.report.warning(&written.place, key.name, format!("is the old name of {name}"));
        }
        let values = self.source.settings.entry(key.name).or_default();
        if key.kind != Kind::Each && !values.is_empty() {
            let text = format!("is set again, overriding line {}", values[0].place.line);
            self.report.warning(&written.place, key.name, text);
            values.clear();
        }
        values.push(written);
    }

    fn record(&mut self, path: &str, key: &'static Key, fields: &'static [Key], pairs: &[RawPair]) {
        let Some((head, pairs)) = pairs.split_first() else { return };
        let place = place(path, &head.value);
        if head.value.text.contains('=') && head.value.text.contains(char::is_whitespace) {
            return self.report.error(
                &place,
                Some(key.name),
                "quote each value, not the whole line",
            );
        }
        self.check_status(self.table, key, &head.value.text, &place);
        let mut record =
            Record { key: key.name, name: head.value.text.clone(), place, fields: BTreeMap::new() };
        for pair in pairs {
            let Some(field) = key::find(fields, &pair.key.text) else {
                self.unknown(path, fields, Some(key.name), &pair.key);
                continue;
            };
            let Some(written) = self.check(path, fields, field, pair) else { continue };
            let place = written.place.clone();
            if record.fields.insert(field.name, written).is_some() {
                let text = "is set twice on this line; the last value is used";
                self.report.warning(&place, field.name, text);
            }
        }
        self.source.records.push(record);
    }

    /// Parses and validates the value of a pair.
    fn check(
        &mut self,
        path: &str,
        table: &'static [Key],
        key: &'static Key,
        pair: &RawPair,
    ) -> Option<LocatedValue> {
        let place = place(path, &pair.value);
        if let Some(operator) = pair.operator {
            let text = format!("`{operator}=` is treated as `=`");
            self.report.warning(&place, key.name, text);
        }
        match value::read(key.kind, &pair.value.text) {
            Ok(value) => {
                for word in &value.skipped {
                    let text = format!("`{word}` is not known and has no effect");
                    let words = tuning::of(key.name);
                    match words.is_none_or(|it| it.iter().any(|it| it.eq_ignore_ascii_case(word))) {
                        true => self.report.warning(&place, key.name, text),
                        false => self.report.error(
                            &place,
                            Some(key.name),
                            text + "; remove or correct it",
                        ),
                    }
                }
                self.check_status(table, key, &value.text, &place);
                Some(LocatedValue { value, place })
            }
            Err(error) => {
                self.report.error(&place, Some(key.name), error.to_string());
                None
            }
        }
    }

    /// Records the effect of a value, and reports one that is refused, obsolete or not enforced.
    fn check_status(&mut self, table: &'static [Key], key: &Key, shown: &str, place: &Place) {
        let current = key.renamed.and_then(|name| key::find(table, name)).unwrap_or(key);
        match current.status {
            Status::Refused(reason) if !is_default(key, shown) => {
                // The value of an unsupported key may be a secret.
                let text = match reason == key::UNSUPPORTED {
                    true => format!("is refused: {reason}"),
                    false => format!("`{}` is refused: {reason}", shorten(shown)),
                };
                return self.report.error(place, Some(key.name), text);
            }
            Status::Defunct(reason) => {
                self.report.warning(place, key.name, format!("is ignored: {reason}"));
            }
            _ if key.until < Release::NEWEST => {
                let text = format!("was removed from Slurm after release {}", key.until);
                self.report.warning(place, key.name, text);
            }
            _ => {}
        }
        for (option, effect) in effects(table, key, shown) {
            if let (Some(option), Effect::Refused) = (&option, effect) {
                self.report.error(place, Some(key.name), refusal(current, option));
                continue;
            }
            let verdicts = &mut self.source.verdicts;
            let is_same =
                |one: &Verdict| one.effect == effect && one.key == key.name && one.option == option;
            if verdicts.len() >= VERDICTS_MAX || verdicts.iter().any(is_same) {
                continue;
            }
            if effect == Effect::NotEnforced {
                let subject = option.as_deref().map(|name| format!("`{}` ", shorten(name)));
                let text = format!("{}is not enforced", subject.unwrap_or_default());
                self.report.warning(place, key.name, text);
            }
            verdicts.push(Verdict {
                place: place.clone(),
                key: key.name.to_owned(),
                option,
                effect,
            });
        }
    }

    fn unknown(&mut self, path: &str, table: &'static [Key], line: Option<&str>, key: &Token) {
        let near = key::nearest(table.iter().map(|known| known.name), &key.text);
        let of = line.map(|line| format!(" of {line}")).unwrap_or_default();
        let text = match near {
            Some(near) => format!("is not a known key{of}; did you mean {near}?"),
            None if line.is_some() => {
                let names: Vec<&str> = table.iter().map(|known| known.name).collect();
                format!("is not a known key{of}; expected one of {}", names.join(", "))
            }
            None => "is not a known key".to_owned(),
        };
        self.report.error(&place(path, key), Some(&shorten(&key.text)), text);
    }
}

/// Says why an option is refused, and what to do.
fn refusal(key: &Key, option: &str) -> String {
    let supported = if let Status::Partly(words) = key.status { words } else { &[] };
    // The prefix of a plugin's name would make all plugins of its type look alike.
    fn short(word: &str) -> &str {
        word.rsplit('/').next().unwrap_or(word)
    }
    let remedy = match key::nearest(supported.iter().copied().map(short), short(option)) {
        Some(near) if near != short(option) => format!("remove it, or did you mean {near}?"),
        _ => "remove it".to_owned(),
    };
    format!("`{}` is refused: FLURM does not know or enforce it; {remedy}", shorten(option))
}

pub(crate) fn place(file: &str, token: &Token) -> Place {
    let file = file.to_owned();
    Place { file, line: token.line, column: token.column, length: token.length }
}

/// Truncates text for a diagnostic.
fn shorten(text: &str) -> String {
    const LETTERS_MAX: usize = 80;
    match text.char_indices().nth(LETTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Slurm's configuration hash.
fn checksum(start: u32, bytes: &[u8]) -> u32 {
    const POLYNOMIAL: u32 = 4129;
    let mut sum = start;
    for byte in bytes {
        // A C `char` is signed.
        sum ^= (i32::from(byte.cast_signed()) << 8).cast_unsigned();
        for _ in 0..8 {
            let high = sum & 0x8000 != 0;
            sum <<= 1;
            if high {
                sum ^= POLYNOMIAL;
            }
        }
    }
    sum
}
