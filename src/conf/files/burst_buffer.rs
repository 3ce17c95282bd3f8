//! burst_buffer.conf: access, directive and timeouts of burst buffers (burst_buffer.conf(5)).

use crate::diagnostic::{Diagnostic, Report};
use crate::keys::key;
use crate::keys::table;
use crate::syntax::source::{self, Loader, Source};

/// The settings of burst_buffer.conf that `burst_buffer/lua` uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BurstConf {
    /// `AllowUsers`: names or UIDs; empty for all.
    pub allow_users: Vec<String>,
    /// `DenyUsers`.
    pub deny_users: Vec<String>,
    /// `Directive`: the word after `#` that marks burst buffer lines in a batch script.
    pub directive: String,
    /// `Flags=TeardownFailure`: tear down after a failed stage-in or stage-out, instead of keeping
    /// the buffer for inspection.
    pub tears_down_failures: bool,
    /// `Flags=PrivateData`: users see only their own buffers.
    pub is_private: bool,
    /// `StageInTimeout`, seconds.
    pub stage_in_s: u32,
    /// `StageOutTimeout`, seconds.
    pub stage_out_s: u32,
    /// `OtherTimeout`, seconds.
    pub other_s: u32,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl BurstConf {
    /// Parses burst_buffer.conf at `path`.
    ///
    /// # Errors
    /// All diagnostics, if any is an error.
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::BURST, load, path, &mut report);
        let warnings = report.into_result()?;
        Ok(Self { warnings, ..Self::of(&source) })
    }

    fn of(source: &Source) -> Self {
        let text = |name: &str| {
            let usual = key::find(table::BURST, name).map_or("", |key| key.default);
            source.last(name).map_or_else(|| usual.to_owned(), |written| written.value.text.clone())
        };
        let seconds = |name: &str| {
            let number = source.number(table::BURST, name);
            u32::try_from(number.unwrap_or(0)).unwrap_or(u32::MAX)
        };
        let list = |name: &str| {
            let text = text(name);
            let names = text.split([',', ':']).map(str::trim).filter(|name| !name.is_empty());
            names.map(str::to_owned).collect()
        };
        let flags = text("Flags").to_ascii_lowercase();
        let has = |flag: &str| flags.split(',').any(|word| word.trim() == flag);
        Self {
            allow_users: list("AllowUsers"),
            deny_users: list("DenyUsers"),
            directive: text("Directive"),
            tears_down_failures: has("teardownfailure"),
            is_private: has("privatedata"),
            stage_in_s: seconds("StageInTimeout"),
            stage_out_s: seconds("StageOutTimeout"),
            other_s: seconds("OtherTimeout"),
            warnings: Vec::new(),
        }
    }
}

impl Default for BurstConf {
    /// The settings when there is no burst_buffer.conf.
    fn default() -> Self {
        Self::of(&Source::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_keys_have_slurms_defaults() {
        let text = "AllowUsers=ann,1001\nDirective=DATA\nFlags=TeardownFailure,PrivateData\n\
                    StageInTimeout=60\n";
        let conf = BurstConf::parse(&|_| Ok(text.to_owned()), "burst_buffer.conf").unwrap();
        assert_eq!((&*conf.directive, conf.stage_in_s, conf.other_s), ("DATA", 60, 300));
        assert_eq!(conf.allow_users, ["ann", "1001"]);
        assert!(conf.tears_down_failures && conf.is_private);
        let none = BurstConf::default();
        assert_eq!((&*none.directive, none.stage_out_s), ("BB_LUA", 86_400));
        assert!(none.allow_users.is_empty() && !none.tears_down_failures);
    }
}
