//! Tasks in OCI containers (`--container`): the generated bundle, and the commands that run, kill
//! and delete the container. Source: oci.conf(5), `slurmd/slurmstepd/container.c`.

use std::collections::BTreeMap;

use flurm_conf::{EnvFile, OciConf};
use flurm_wire::{BATCH_STEP, INTERACTIVE_STEP};
use serde_json::{Value, json};

/// Mount point of the batch script, the same as in Slurm.
const STARTUP: &str = "/tmp/slurm/startup";
/// Name of the environment file in a task's directory.
const ENVIRONMENT: &str = "environment";
/// Name of a bundle's configuration file (OCI runtime specification).
pub const CONFIG: &str = "config.json";
/// Variable that `%p` expands to. The caller sets it to the task's PID.
pub const PID_VARIABLE: &str = "SLURM_TASK_PID";

/// A task that runs in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task<'a> {
    /// `--container`: the bundle.
    pub bundle: &'a str,
    /// The job.
    pub job: u32,
    /// The step.
    pub step: u32,
    /// Global task ID.
    pub task: u32,
    /// This node.
    pub node: &'a str,
    /// The user's name.
    pub user: &'a str,
    /// User ID.
    pub uid: u32,
    /// Its working directory outside of the container.
    pub work_dir: &'a str,
    /// The step's directory if `ContainerPath` is not set.
    pub own_folder: &'a str,
    /// Program and arguments.
    pub argv: &'a [String],
    /// Whether this is a batch script, which is bind-mounted into the container.
    pub is_script: bool,
    /// Whether it has a terminal.
    pub terminal: bool,
}

/// Why the configuration of the bundle at a path is unusable.
#[derive(Debug, thiserror::Error)]
pub enum BundleError {
    /// It is not JSON.
    #[error("{0}/{CONFIG}: {1}")]
    Json(String, #[source] serde_json::Error),
    /// It names no root file system.
    #[error("{0}/{CONFIG} has no root.path")]
    NoRoot(String),
    /// A member has the wrong type.
    #[error("{0}/{CONFIG} is not a valid OCI configuration")]
    Invalid(String),
}

/// Command and files that start a task's container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// Shell command.
    pub command: String,
    /// The container's environment.
    pub environment: Vec<String>,
    /// Name and content of the files to write to the task's directory.
    pub files: Vec<(&'static str, Vec<u8>)>,
}

impl Task<'_> {
    /// Returns the step's directory, which is removed with the step.
    pub fn step_folder(&self, conf: &OciConf) -> String {
        let Some(parent) = &conf.folder else { return self.own_folder.to_owned() };
        let pattern = match self.step {
            BATCH_STEP => "oci-job%j-batch",
            INTERACTIVE_STEP => "oci-job%j-interactive",
            _ => "oci-job%j-%s",
        };
        self.expand(conf, &format!("{parent}/{pattern}"), "")
    }

    /// Returns the task's directory.
    pub fn folder(&self, conf: &OciConf) -> String {
        format!("{}/task-{}", self.step_folder(conf), self.task)
    }

    /// Builds the start command. `config` is the bundle's `config.json`, `environment` is the
    /// task's, and `keeps` selects the entries allowed in the container.
    ///
    /// # Errors
    /// The bundle's configuration is invalid.
    pub fn start(
        &self,
        conf: &OciConf,
        config: Option<&str>,
        environment: &[String],
        keeps: &dyn Fn(&str) -> bool,
    ) -> Result<Start, BundleError> {
        let bundle = || self.bundle.to_owned();
        let read = |text| serde_json::from_str::<Value>(text);
        let config = config.map(read).transpose();
        let config = config.map_err(|error| BundleError::Json(bundle(), error))?;
        let mut variables = BTreeMap::new();
        let own = config.as_ref().and_then(|config| config.pointer("/process/env")?.as_array());
        let own = own.into_iter().flatten().filter_map(Value::as_str);
        // The bundle's variables take precedence: its PATH locates its programs.
        for entry in environment.iter().map(String::as_str).chain(own) {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            variables.insert(name, value);
        }
        let variables = variables.into_iter().map(|(name, value)| format!("{name}={value}"));
        let environment: Vec<String> = variables.filter(|entry| keeps(entry)).collect();
        let mut files = Vec::new();
        let root = match &config {
            Some(config) => self.root(config).ok_or_else(|| BundleError::NoRoot(bundle()))?,
            None => self.bundle.to_owned(),
        };
        if let Some(config) = config {
            let config = self.rewrite_config(conf, config, &root, &environment);
            let config = config.ok_or_else(|| BundleError::Invalid(bundle()))?;
            files.push((CONFIG, config.to_string().into_bytes()));
        }
        if let Some(bytes) = env_file_bytes(conf.env_file, &environment) {
            files.push((ENVIRONMENT, bytes));
        }
        let expand = |pattern: &Option<String>| {
            self.expand(conf, pattern.as_deref().unwrap_or("exit 1"), &root)
        };
        let command = match &conf.run {
            Some(_) => expand(&conf.run),
            None => {
                create_and_wait(&expand(&conf.create), &expand(&conf.start), &expand(&conf.query))
            }
        };
        Ok(Start { command, environment, files })
    }

    /// Returns a shell script that kills and deletes the container if it still exists, then removes
    /// its files.
    pub fn end(&self, conf: &OciConf) -> String {
        let expand = |pattern: &Option<String>| {
            self.expand(conf, pattern.as_deref().unwrap_or(":"), self.bundle)
        };
        let (kill, delete, query) = (expand(&conf.kill), expand(&conf.delete), expand(&conf.query));
        let tidy = match &conf.folder {
            Some(_) if !conf.keeps_files => {
                let (own, step) = (quoted(&[self.folder(conf)]), quoted(&[self.step_folder(conf)]));
                format!("rm -r {own}\nrmdir {step} 2> /dev/null\n")
            }
            Some(_) | None => String::new(),
        };
        format!(
            "if ({query}); then\n({kill})\n({delete}) || {{ sleep 1; ({delete}); }}\nfi\nleft=$?\n\
             {tidy}exit $left\n"
        )
    }

    fn root(&self, config: &Value) -> Option<String> {
        let root = config["root"]["path"].as_str()?;
        Some(if root.starts_with('/') {
            root.to_owned()
        } else {
            format!("{}/{root}", self.bundle)
        })
    }

    /// Rewrites the bundle's configuration to run this task. `None` if it is malformed.
    fn rewrite_config(
        &self,
        conf: &OciConf,
        mut config: Value,
        root: &str,
        environment: &[String],
    ) -> Option<Value> {
        let mut mounts = Vec::new();
        if let Some(target) = &conf.mount {
            let (target, source) = (self.expand(conf, target, root), self.step_folder(conf));
            mounts.push(json!({
                "destination": target, "type": "none", "source": source, "options": ["bind"]
            }));
        }
        let mut argv = self.argv.to_vec();
        if self.is_script
            && let Some(script) = argv.first_mut()
        {
            let script = std::mem::replace(script, STARTUP.to_owned());
            mounts.push(json!({
                "destination": STARTUP, "type": "none", "source": script, "options": ["bind", "ro"]
            }));
        }
        let whole = config.as_object_mut()?;
        for (part, name, value) in [
            ("process", "terminal", json!(self.terminal)),
            ("process", "env", json!(environment)),
            ("process", "args", json!(argv)),
            ("root", "path", json!(root)),
        ] {
            let part = whole.entry(part).or_insert_with(|| json!({}));
            part.as_object_mut()?.insert(name.to_owned(), value);
        }
        let all = whole.entry("mounts").or_insert_with(|| json!([]));
        all.as_array_mut()?.extend(mounts);
        if let Some(hooks) = whole.get_mut("hooks").and_then(Value::as_object_mut) {
            hooks.retain(|name, _| !conf.hooks_disabled.contains(name));
        }
        Some(config)
    }

    /// Expands an OCI pattern (oci.conf(5)).
    fn expand(&self, conf: &OciConf, pattern: &str, root: &str) -> String {
        let mut text = String::new();
        let mut rest = pattern.chars();
        while let Some(char) = rest.next() {
            if char != '%' {
                text.push(char);
                continue;
            }
            match rest.next() {
                Some('@') => text.push_str(&quoted(self.argv)),
                // The rewritten configuration is in the task's directory.
                Some('b') if conf.ignores_config => text.push_str(self.bundle),
                Some('b') => text.push_str(&self.folder(conf)),
                Some('e') => text.push_str(&format!("{}/{ENVIRONMENT}", self.folder(conf))),
                Some('j') => text.push_str(&self.job.to_string()),
                Some('m') => text.push_str(&self.step_folder(conf)),
                Some('n') => text.push_str(self.node),
                Some('p') => text.push_str(&format!("${{{PID_VARIABLE}}}")),
                Some('r') => text.push_str(root),
                Some('s') => text.push_str(&self.step.to_string()),
                Some('t') => text.push_str(&self.task.to_string()),
                Some('u') => text.push_str(self.user),
                Some('U') => text.push_str(&self.uid.to_string()),
                Some('Z') => text.push_str(self.work_dir),
                Some(other) => text.push(other),
                None => text.push('%'),
            }
        }
        text
    }
}

/// Quotes arguments for a shell.
fn quoted(argv: &[String]) -> String {
    let quoted: Vec<String> =
        argv.iter().map(|argument| format!("'{}'", argument.replace('\'', r#"'"'"'"#))).collect();
    quoted.join(" ")
}

/// Returns the content of the environment file.
fn env_file_bytes(kind: EnvFile, environment: &[String]) -> Option<Vec<u8>> {
    let (end, lines) = match kind {
        EnvFile::None => return None,
        EnvFile::Zeros => (0, false),
        EnvFile::Lines => (b'\n', true),
    };
    let kept = environment.iter().filter(|entry| !lines || !entry.contains('\n'));
    Some(kept.flat_map(|entry| entry.bytes().chain([end])).collect())
}

/// Returns a script that creates and starts a container, then polls until it exits: runtimes send
/// no notification.
fn create_and_wait(create: &str, start: &str, query: &str) -> String {
    format!(
        "({create}) || exit\n\
         is() {{ ({query}) 2> /dev/null | grep -Eq \"\\\"status\\\": *\\\"($1)\\\"\"; }}\n\
         looks=0\n\
         until is created; do\n\
         looks=$((looks + 1))\n\
         [ $looks -le 100 ] || {{ echo 'the container was not created' >&2; exit 1; }}\n\
         sleep 0.1\n\
         done\n\
         ({start}) || exit\n\
         while is 'created|running'; do sleep 0.1; done\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONF: &str = r#"{"process":{"terminal":true,"args":["sh"],"env":["PATH=/bin","A=1"]},
        "root":{"path":"rootfs"},"hooks":{"prestart":[],"poststop":[]}}"#;

    fn task(argv: &[String]) -> Task<'_> {
        Task {
            bundle: "/images/a",
            job: 7,
            step: BATCH_STEP,
            task: 0,
            node: "n1",
            user: "alice",
            uid: 1000,
            work_dir: "/home/alice",
            own_folder: "/spool/oci",
            argv,
            is_script: true,
            terminal: false,
        }
    }

    #[test]
    fn a_bundle_is_changed_to_run_the_task() {
        let argv = ["/spool/job/script".to_owned(), "it's".to_owned()];
        let conf = OciConf {
            run: Some("run %n.%u.%j.%t -b %b %@ %r %U 100%%".into()),
            hooks_disabled: vec!["prestart".into()],
            env_file: EnvFile::Lines,
            ..OciConf::default()
        };
        let variables = ["PATH=/outside".to_owned(), "B=2\n3".to_owned(), "SECRET=x".to_owned()];
        let keeps = |entry: &str| !entry.starts_with("SECRET=");
        let start = task(&argv).start(&conf, Some(CONF), &variables, &keeps).unwrap();
        assert_eq!(start.environment, ["A=1", "B=2\n3", "PATH=/bin"]);
        let dir = "/spool/oci/task-0";
        let expected = format!(
            "run n1.alice.7.0 -b {dir} '/spool/job/script' 'it'\"'\"'s' /images/a/rootfs 1000 100%"
        );
        assert_eq!(start.command, expected);
        assert_eq!(start.files[1], (ENVIRONMENT, b"A=1\nPATH=/bin\n".to_vec()));
        let config: Value = serde_json::from_slice(&start.files[0].1).unwrap();
        assert_eq!(config["process"]["args"], json!([STARTUP, "it's"]));
        assert_eq!(config["process"]["terminal"], json!(false));
        assert_eq!(config["root"]["path"], json!("/images/a/rootfs"));
        assert_eq!(config["mounts"][0]["source"], json!("/spool/job/script"));
        assert_eq!(config["hooks"], json!({"poststop": []}));
    }

    #[test]
    fn an_invalid_bundle_is_refused() {
        let argv = ["true".to_owned()];
        let conf = OciConf { run: Some("run".into()), ..OciConf::default() };
        for text in ["", "[]", "{}", r#"{"root":{"path":"r"},"process":[]}"#] {
            let refused = task(&argv).start(&conf, Some(text), &[], &|_| true);
            assert!(
                refused.is_err_and(|error| error.to_string().starts_with("/images/a/config.json")),
                "{text}"
            );
        }
    }
}
