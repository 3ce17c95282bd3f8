//! oci.conf: the OCI container runtime (oci.conf(5)).

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::keys::table;
use crate::syntax::source::{self, Loader, Source};

/// `CreateEnvFile`: format of the environment file for the runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EnvFile {
    /// No file.
    #[default]
    None,
    /// NUL-terminated variables.
    Zeros,
    /// One variable per line; multi-line values are omitted.
    Lines,
}

/// The settings of oci.conf. Commands are shell templates with `%` patterns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OciConf {
    /// `ContainerPath`.
    pub folder: Option<String>,
    /// `MountSpoolDir`.
    pub mount: Option<String>,
    /// `CreateEnvFile`.
    pub env_file: EnvFile,
    /// `EnvExclude`.
    pub env_exclude: Option<String>,
    /// `RunTimeEnvExclude`.
    pub runtime_env_exclude: Option<String>,
    /// `DisableHooks`.
    pub hooks_disabled: Vec<String>,
    /// `DisableCleanup`.
    pub keeps_files: bool,
    /// `IgnoreFileConfigJson`.
    pub ignores_config: bool,
    /// `RunTimeCreate`.
    pub create: Option<String>,
    /// `RunTimeDelete`.
    pub delete: Option<String>,
    /// `RunTimeKill`.
    pub kill: Option<String>,
    /// `RunTimeQuery`.
    pub query: Option<String>,
    /// `RunTimeRun`.
    pub run: Option<String>,
    /// `RunTimeStart`.
    pub start: Option<String>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

impl OciConf {
    /// Parses oci.conf at `path`.
    ///
    /// # Errors
    /// All diagnostics, if the syntax or the combination of commands is invalid (`get_oci_conf`).
    pub fn parse(load: Loader<'_>, path: &str) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::OCI, load, path, &mut report);
        let mut conf = Self::of(&source);
        let place = Place { file: path.to_owned(), ..Place::default() };
        if let Some(text) = conf.contradiction() {
            report.error(&place, None, text);
        }
        match text(&source, "CreateEnvFile").unwrap_or_default().to_ascii_lowercase().as_str() {
            "" | "disabled" | "false" | "no" | "n" | "0" => {}
            "null" | "true" | "yes" | "y" | "1" => conf.env_file = EnvFile::Zeros,
            "newline" => conf.env_file = EnvFile::Lines,
            other => report.error(
                &place,
                Some("CreateEnvFile"),
                format!("`{other}` is not one of null, newline, disabled"),
            ),
        }
        conf.warnings = report.into_result()?;
        Ok(conf)
    }

    fn of(source: &Source) -> Self {
        let text = |key| text(source, key);
        let is_set =
            |key: &str| source.last(key).and_then(|written| written.value.number) == Some(1);
        let hooks = text("DisableHooks").unwrap_or_default();
        Self {
            folder: text("ContainerPath"),
            mount: text("MountSpoolDir"),
            env_file: EnvFile::None,
            env_exclude: text("EnvExclude"),
            runtime_env_exclude: text("RunTimeEnvExclude"),
            hooks_disabled: hooks.split(',').map(|hook| hook.trim().to_owned()).collect(),
            keeps_files: is_set("DisableCleanup"),
            ignores_config: is_set("IgnoreFileConfigJson"),
            create: text("RunTimeCreate"),
            delete: text("RunTimeDelete"),
            kill: text("RunTimeKill"),
            query: text("RunTimeQuery"),
            run: text("RunTimeRun"),
            start: text("RunTimeStart"),
            warnings: Vec::new(),
        }
    }

    fn contradiction(&self) -> Option<&'static str> {
        if self.run.is_some() && (self.create.is_some() || self.start.is_some()) {
            return Some("RunTimeRun cannot be combined with RunTimeCreate or RunTimeStart");
        }
        if self.run.is_some() {
            let ends = self.ignores_config || self.kill.is_some() && self.delete.is_some();
            return (!ends).then_some("RunTimeRun needs RunTimeKill and RunTimeDelete");
        }
        let all = [&self.create, &self.start, &self.query, &self.kill, &self.delete];
        let text = "needs RunTimeRun, or RunTimeCreate, RunTimeStart, RunTimeQuery, RunTimeKill and \
            RunTimeDelete";
        (self.ignores_config || all.iter().any(|command| command.is_none())).then_some(text)
    }
}

fn text(source: &Source, key: &str) -> Option<String> {
    let written = source.last(key)?;
    Some(written.value.text.clone()).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<OciConf, Vec<Diagnostic>> {
        OciConf::parse(&|_| Ok(text.to_owned()), "oci.conf")
    }

    #[test]
    fn commands_are_kept_verbatim() {
        let text = "RunTimeRun=\"runc --rootless=true run %n.%u.%j.%s.%t -b %b\"\n\
            RunTimeKill=\"runc kill -a %n.%u.%j.%s.%t\"\nRunTimeDelete=\"runc delete %j\"\n\
            CreateEnvFile=newline\nDisableHooks=prestart,poststop\n";
        let conf = parse(text).unwrap();
        assert_eq!(conf.run.as_deref(), Some("runc --rootless=true run %n.%u.%j.%s.%t -b %b"));
        assert_eq!(conf.env_file, EnvFile::Lines);
        assert_eq!(conf.hooks_disabled, ["prestart", "poststop"]);
    }

    #[test]
    fn invalid_command_combinations_are_rejected() {
        for text in [
            "",
            "RunTimeRun=run",
            "RunTimeRun=run\nRunTimeCreate=create\nRunTimeKill=kill\nRunTimeDelete=delete",
            "RunTimeCreate=create\nRunTimeStart=start\nRunTimeKill=kill\nRunTimeDelete=delete",
            "RunTimeRun=run\nRunTimeKill=kill\nRunTimeDelete=delete\nCreateEnvFile=perhaps",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
