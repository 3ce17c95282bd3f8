//! Prometheus's text format, version 0.0.4, as slurmctld writes it: only gauges, and no `# EOF`.

use std::fmt::Write as _;

/// The text of a response.
#[derive(Default)]
pub(super) struct Exposition(String);

impl Exposition {
    /// Writes a gauge without labels.
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.family(name, help, "", [("", value)]);
    }

    /// Writes a gauge with one label. Without series nothing is written, and an empty label value
    /// is left out, as in Slurm.
    pub(super) fn family<'a>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        series: impl IntoIterator<Item = (&'a str, u64)>,
    ) {
        let mut series = series.into_iter().peekable();
        // Writing to a string cannot fail.
        if series.peek().is_some() {
            let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
        }
        for (text, value) in series {
            self.0.push_str(name);
            if !text.is_empty() {
                let _ = write!(self.0, "{{{label}=\"");
                self.push_escaped(text);
                self.0.push_str("\"}");
            }
            let _ = writeln!(self.0, " {value}");
        }
    }

    fn push_escaped(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '\\' => self.0.push_str("\\\\"),
                '"' => self.0.push_str("\\\""),
                '\n' => self.0.push_str("\\n"),
                other => self.0.push(other),
            }
        }
    }

    pub(super) fn into_text(self) -> String {
        self.0
    }
}
