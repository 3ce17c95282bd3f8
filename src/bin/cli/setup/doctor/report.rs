//! The findings of `flurm doctor`, as text and as JSON.

use serde_json::{Value, json};

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Configuration,
    Keys,
    Clocks,
    Ports,
    Cluster,
    Names,
    Cgroups,
    Limits,
    Pmix,
    Directories,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Ok,
    /// The check does not apply here, or cannot be made now.
    Skipped,
    /// The cluster works, with a risk or a restriction.
    Warning,
    /// Something does not work.
    Failure,
}

#[derive(Debug)]
struct Finding {
    check: Check,
    status: Status,
    message: String,
    /// Present for every warning and failure.
    remedy: Option<String>,
}

/// All findings, in the order of the checks.
#[derive(Debug, Default)]
pub(super) struct Report(Vec<Finding>);

/// Adds the findings of one check to a report.
pub(super) struct Section<'a> {
    check: Check,
    report: &'a mut Report,
}

impl Section<'_> {
    pub(super) fn ok(&mut self, message: impl Into<String>) {
        self.add(Status::Ok, message.into(), None);
    }

    pub(super) fn skip(&mut self, message: impl Into<String>) {
        self.add(Status::Skipped, message.into(), None);
    }

    pub(super) fn warn(&mut self, message: impl Into<String>, remedy: impl Into<String>) {
        self.add(Status::Warning, message.into(), Some(remedy.into()));
    }

    pub(super) fn fail(&mut self, message: impl Into<String>, remedy: impl Into<String>) {
        self.add(Status::Failure, message.into(), Some(remedy.into()));
    }

    /// Adds `message` as a success, unless this check has a warning or a failure.
    pub(super) fn otherwise_ok(&mut self, message: impl Into<String>) {
        if !self.report.0.iter().any(|one| one.check == self.check && one.remedy.is_some()) {
            self.ok(message);
        }
    }

    fn add(&mut self, status: Status, message: String, remedy: Option<String>) {
        self.report.0.push(Finding { check: self.check, status, message, remedy });
    }
}

/// The name of a [`Check`] or [`Status`] in both formats.
fn name(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

impl Report {
    pub(super) fn about(&mut self, check: Check) -> Section<'_> {
        Section { check, report: self }
    }

    pub(super) fn has_failures(&self) -> bool {
        self.count(Status::Failure) > 0
    }

    fn count(&self, status: Status) -> usize {
        self.0.iter().filter(|finding| finding.status == status).count()
    }

    pub(super) fn text(&self) -> String {
        let next_line = format!("\n{:24}", "");
        let lines = |finding: &Finding| {
            let (status, check) = (name(finding.status), name(finding.check));
            let remedy = finding.remedy.as_ref().map(|remedy| format!("\nRemedy: {remedy}"));
            let body = format!("{}{}", finding.message, remedy.unwrap_or_default());
            format!("{status:9}{check:15}{}\n", body.replace('\n', &next_line))
        };
        let (failures, warnings) = (self.count(Status::Failure), self.count(Status::Warning));
        let findings: String = self.0.iter().map(lines).collect();
        format!("{findings}\n{failures} failure(s), {warnings} warning(s)\n")
    }

    pub(super) fn json(&self) -> Value {
        let finding = |one: &Finding| {
            json!({
                "check": name(one.check),
                "status": name(one.status),
                "message": one.message,
                "remedy": one.remedy,
            })
        };
        json!({
            "failures": self.count(Status::Failure),
            "warnings": self.count(Status::Warning),
            "findings": self.0.iter().map(finding).collect::<Vec<_>>(),
        })
    }
}
