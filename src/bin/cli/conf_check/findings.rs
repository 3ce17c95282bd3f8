//! Collects and formats the results of `flurm conf check`.

use std::path::Path;

use flurm_conf::key::Key;
use flurm_conf::{Diagnostic, Effect, Loader, Place, Severity, Verdict};

/// The diagnostics of all files, and the effects of their settings.
pub(super) struct Findings<'a> {
    load: Loader<'a>,
    diagnostics: Vec<Diagnostic>,
    verdicts: Vec<Verdict>,
}

/// Returns a diagnostic about a file as a whole.
pub(super) fn about(path: &str, severity: Severity, message: impl Into<String>) -> Diagnostic {
    let place = Place { file: path.to_owned(), ..Place::default() };
    Diagnostic { place, severity, key: None, message: message.into() }
}

fn with_key(one: &Diagnostic) -> String {
    one.key.as_ref().map_or_else(|| one.message.clone(), |key| format!("{key}: {}", one.message))
}

impl<'a> Findings<'a> {
    pub(super) fn new(load: Loader<'a>) -> Self {
        Self { load, diagnostics: Vec::new(), verdicts: Vec::new() }
    }

    /// Adds the diagnostics of the file at `path` and, if it has `keys`, the effect of each.
    pub(super) fn add(&mut self, keys: Option<&'static [Key]>, path: &str, found: Vec<Diagnostic>) {
        self.diagnostics.extend(found);
        let verdicts = keys.map(|keys| flurm_conf::audit(keys, self.load, path));
        self.verdicts.extend(verdicts.into_iter().flatten());
    }

    /// Adds a `key=value` file that no daemon reads.
    pub(super) fn add_unread(&mut self, path: &str) {
        let warning = |text: String| about(path, Severity::Warning, text);
        match flurm_conf::audit_unread(self.load, path) {
            Ok(verdicts) => {
                self.diagnostics.extend(verdicts.iter().map(|one| Diagnostic {
                    place: one.place.clone(),
                    key: Some(one.key.clone()),
                    ..warning("is not enforced".to_owned())
                }));
                self.verdicts.extend(verdicts);
            }
            Err(why) => {
                self.diagnostics.push(warning(format!("is not enforced, and unreadable: {why}")))
            }
        }
    }

    pub(super) fn has_errors(&self) -> bool {
        self.count(Severity::Error) > 0
    }

    /// Formats each error as `FILE:LINE: message`. The line is 0 for a file as a whole.
    pub(super) fn error_lines(&self) -> String {
        let line = |one: &Diagnostic| {
            let message = with_key(one).replace('\n', " ");
            format!("{}:{}: {message}\n", one.place.file, one.place.line)
        };
        self.of(Severity::Error).map(line).collect()
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let entry = |one: &Diagnostic| {
            let Place { file, line, .. } = &one.place;
            serde_json::json!({ "file": file, "line": line, "message": with_key(one) })
        };
        let [errors, warnings] = [Severity::Error, Severity::Warning]
            .map(|severity| self.of(severity).map(entry).collect::<Vec<_>>());
        serde_json::json!({ "valid": errors.is_empty(), "errors": errors, "warnings": warnings })
    }

    /// Formats the notes, then the warnings and errors, then a summary for slurm.conf at `path`.
    pub(super) fn text(&self, path: &Path, lists_honoured: bool) -> String {
        let mut lines = Vec::new();
        let (mut honoured, mut unnecessary, mut unenforced) = (0, 0, 0);
        for verdict in &self.verdicts {
            let Verdict { place: Place { file, line, column, .. }, key, option, .. } = verdict;
            let option = option.as_ref().map(|name| format!("`{name}` ")).unwrap_or_default();
            let note = format!("{file}:{line}:{column}: note: {key}: {option}is");
            match self.effect(verdict) {
                Effect::Honoured => {
                    honoured += 1;
                    lines.extend(lists_honoured.then(|| format!("{note} honoured")));
                }
                Effect::Unnecessary(reason) => {
                    unnecessary += 1;
                    lines.push(format!("{note} unnecessary here: {reason}"));
                }
                // It has a warning.
                _ => unenforced += 1,
            }
        }
        lines.extend(self.diagnostics.iter().map(Diagnostic::to_string));
        let (errors, warnings) = (self.count(Severity::Error), self.count(Severity::Warning));
        if errors == 0 {
            lines.push(format!(
                "settings: {honoured} honoured, {unnecessary} unnecessary here, {unenforced} not enforced"
            ));
        }
        lines.push(format!("{}: {errors} errors, {warnings} warnings\n", path.display()));
        lines.join("\n")
    }

    /// A supported setting is not honoured if a warning says that its value is not enforced or
    /// replaced, or that another setting overrides it or is missing.
    fn effect(&self, verdict: &Verdict) -> Effect {
        let is_about = |one: &&Diagnostic| {
            let is_named = |option: &String| {
                one.message.to_lowercase().starts_with(&format!("`{}`", option.to_lowercase()))
            };
            one.key.as_ref() == Some(&verdict.key) && verdict.option.as_ref().is_none_or(is_named)
        };
        let denies = |one: &Diagnostic| {
            ["is not enforced", "ignored", "is out of range", "has no effect without"]
                .iter()
                .any(|words| one.message.contains(words))
        };
        match verdict.effect {
            Effect::Honoured if self.diagnostics.iter().filter(is_about).any(denies) => {
                Effect::NotEnforced
            }
            effect => effect,
        }
    }

    fn count(&self, severity: Severity) -> usize {
        self.of(severity).count()
    }

    fn of(&self, severity: Severity) -> impl Iterator<Item = &Diagnostic> {
        self.diagnostics.iter().filter(move |one| one.severity == severity)
    }
}
