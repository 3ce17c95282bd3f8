//! Environment of `Prolog` and `Epilog`, and parsing of `TaskProlog` output.
//!
//! Source of names and values: `plugins/prep/script`, `slurmd/slurmstepd/task.c`, and the observed
//! behaviour of slurmd 26.05.

use std::collections::BTreeMap;

use flurm_base::slurm::CORE_SPEC_THREADS;
use flurm_base::{AttemptId, JobId};
use flurm_wire::launch_fields::{job_control_variables, sharing_names};
use flurm_wire::records::CredentialBody;
use flurm_wire::{NO_VAL, NO_VAL16, UnixTime};
use serde::{Deserialize, Serialize};

use crate::batch::compressed;
use crate::record;

const FACTS_KIND: [u8; 6] = *b"FLMJOB";
const FACTS_FORMAT: u16 = 1;
/// The variables that can change while a job runs.
const CHANGING: [&str; 8] = [
    "SLURM_JOB_COMMENT",
    "SLURM_JOB_CPUS_PER_NODE",
    "SLURM_JOB_END_TIME",
    "SLURM_JOB_EXTRA",
    "SLURM_JOB_LICENSES",
    "SLURM_JOB_NUM_NODES",
    "SLURM_JOB_QOS",
    "SLURM_JOB_RESTART_COUNT",
];
/// The variables with the host list.
const NODE_LISTS: [&str; 2] = ["SLURM_NODELIST", "SLURM_JOB_NODELIST"];

/// Job attributes for `Prolog` and `Epilog`, stored from the first launch on the node until the
/// epilog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobFacts {
    /// The job.
    pub job: JobId,
    /// The attempt.
    pub attempt: AttemptId,
    /// The user.
    pub uid: u32,
    /// Primary group.
    pub gid: u32,
    /// Login name.
    pub user_name: String,
    /// Host list of the allocation.
    pub nodes: String,
    /// Working directory.
    pub work_dir: String,
    /// Optional environment variables, by name.
    pub named: BTreeMap<String, String>,
}

/// The kind of script being run (`SLURM_SCRIPT_CONTEXT`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptContext {
    /// Before the job's first process on a node.
    Prolog,
    /// After the job's last process, with its exit status if known.
    Epilog(Option<JobExit>),
}

/// Exit status of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobExit {
    /// Wait status of the job.
    pub status: u32,
    /// Highest wait status of its steps.
    pub derived: u32,
}

/// Node-local inputs of [`JobFacts::environment`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site<'a> {
    /// `ClusterName`.
    pub cluster_name: &'a str,
    /// Path of slurm.conf.
    pub slurm_conf: &'a str,
    /// This node.
    pub node_name: &'a str,
}

impl JobFacts {
    /// Extracts the attributes from a job credential.
    pub fn of(body: &CredentialBody, attempt: AttemptId, work_dir: &str) -> Self {
        let mut named = BTreeMap::new();
        let mut set = |key: &str, value: Option<String>| {
            named.extend(value.map(|value| (format!("SLURM_JOB_{key}"), value)));
        };
        let time = |time: UnixTime| (time.0 != 0).then(|| time.0.to_string());
        let count = |count: u32| (count != 0).then(|| count.to_string());
        set("ACCOUNT", body.job_account.clone());
        set("COMMENT", body.job_comment.clone());
        set("CONSTRAINTS", body.job_constraints.clone());
        set("END_TIME", time(body.job_end_time));
        set("EXTRA", body.job_extra.clone());
        set("LICENSES", body.job_licenses.clone());
        set("NTASKS", count(body.job_ntasks));
        set("NUM_NODES", count(body.job_nhosts));
        set("PARTITION", body.job_partition.name.clone());
        set("QOS", body.job_qos.clone());
        set("SELINUX_CONTEXT", body.job_selinux_context.clone());
        set("SLUID", Some(flurm_wire::token::sluid_text(attempt.0)));
        let [exclusive, oversubscribe] =
            sharing_names((body.job_exclusive, body.job_oversubscribe));
        set("EXCLUSIVE", Some(exclusive.to_owned()));
        set("OVERSUBSCRIBE", Some(oversubscribe.to_owned()));
        set("RESERVATION", body.job_reservation.clone());
        set("RESTART_COUNT", Some(body.job_restart_cnt.to_string()));
        set("START_TIME", time(body.job_start_time));
        set("STDERR", body.job_std_err.clone());
        set("STDIN", body.job_std_in.clone());
        set("STDOUT", body.job_std_out.clone());
        let runs = body.cpu_array.values.iter().zip(&body.cpu_array.repeats);
        let runs: Vec<_> = runs.map(|(cpus, nodes)| (*cpus, *nodes)).collect();
        set("CPUS_PER_NODE", (!runs.is_empty()).then(|| compressed(&runs)));
        let (cores, kind) = match body.job_core_spec {
            NO_VAL16 => (0, "cores"),
            spec if spec & CORE_SPEC_THREADS != 0 => (spec & !CORE_SPEC_THREADS, "threads"),
            spec => (spec, "cores"),
        };
        set("CORE_SPEC_COUNT", Some(cores.to_string()));
        set("CORE_SPEC_TYPE", Some(kind.to_owned()));
        Self {
            job: JobId(body.step_id.job_id),
            attempt,
            uid: body.id.uid,
            gid: body.id.gid,
            user_name: body.id.pw_name.clone().unwrap_or_else(|| body.id.uid.to_string()),
            nodes: body.job_hostlist.clone().unwrap_or_default(),
            work_dir: work_dir.to_owned(),
            named,
        }
    }

    /// Adds the variables that the client's SPANK plugins set for the prolog and epilog.
    pub fn with_job_control(mut self, entries: &[String]) -> Self {
        self.named.extend(job_control_variables(entries));
        self
    }

    /// Adds the ID of the hetjob leader, as launch messages carry it.
    pub fn with_het_job(mut self, leader: u32) -> Self {
        if ![0, NO_VAL].contains(&leader) {
            let names = ["SLURM_HET_JOB_ID", "SLURM_PACK_JOB_ID"];
            self.named.extend(names.map(|name| (name.to_owned(), leader.to_string())));
        }
        self
    }

    /// Gives the prolog the nodes of the step whose launch starts it, in place of the job's.
    pub fn with_step_nodes(mut self, nodes: Option<&str>) -> Self {
        if let Some(nodes) = nodes {
            self.named.extend(NODE_LISTS.map(|name| (name.to_owned(), nodes.to_owned())));
        }
        self
    }

    /// Takes the attributes that can change while the job runs from `later`.
    pub fn updated(mut self, mut later: Self) -> Self {
        for name in CHANGING {
            self.named.remove(name);
            self.named.extend(later.named.remove_entry(name));
        }
        Self { nodes: later.nodes, ..self }
    }

    /// Returns the script's environment.
    pub fn environment(&self, site: &Site<'_>, context: ScriptContext) -> Vec<String> {
        let mut env = self.named.clone();
        let mut set = |key: &str, value: String| env.insert(key.to_owned(), value);
        set("SLURM_JOB_ID", self.job.to_string());
        set("SLURM_JOBID", self.job.to_string());
        set("SLURM_CLUSTER_NAME", site.cluster_name.to_owned());
        set("SLURM_CONF", site.slurm_conf.to_owned());
        set("SLURMD_NODENAME", site.node_name.to_owned());
        set("SLURM_JOB_UID", self.uid.to_string());
        set("SLURM_UID", self.uid.to_string());
        set("SLURM_JOB_GID", self.gid.to_string());
        set("SLURM_JOB_USER", self.user_name.clone());
        set("SLURM_JOB_WORK_DIR", self.work_dir.clone());
        for name in NODE_LISTS {
            let of_step = self.named.get(name).filter(|_| context == ScriptContext::Prolog);
            set(name, of_step.unwrap_or(&self.nodes).clone());
        }
        match context {
            ScriptContext::Prolog => {
                set("SLURM_SCRIPT_CONTEXT", "prolog_slurmd".to_owned());
            }
            ScriptContext::Epilog(ended) => {
                set("SLURM_SCRIPT_CONTEXT", "epilog_slurmd".to_owned());
                if let Some(JobExit { status, derived }) = ended {
                    let (code, signal) = match status & 0x7f {
                        0 => (status >> 8 & 0xff, 0),
                        signal => (0, signal),
                    };
                    set("SLURM_JOB_DERIVED_EC", derived.to_string());
                    set("SLURM_JOB_EXIT_CODE", status.to_string());
                    set("SLURM_JOB_EXIT_CODE2", format!("{code}:{signal}"));
                }
            }
        }
        // A user's text must not make the program fail, which would drain the node.
        env.retain(|_, value| !value.contains('\0'));
        crate::batch::entries(env)
    }

    /// Encodes the record stored in the attempt's directory.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(FACTS_KIND, FACTS_FORMAT, self)
    }

    /// Decodes the record.
    ///
    /// # Errors
    /// The record is corrupt or has another kind or format.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        record::decode(FACTS_KIND, FACTS_FORMAT, bytes)
    }
}

/// Matches `name` against a glob of `*`, `?` and `[…]`, as in `Prolog=/etc/slurm/prolog.d/*`. A
/// leading dot must be matched literally.
pub fn matches(pattern: &str, name: &str) -> bool {
    if name.starts_with('.') && !pattern.starts_with('.') {
        return false;
    }
    let (pattern, name): (Vec<char>, Vec<char>) =
        (pattern.chars().collect(), name.chars().collect());
    let (mut at, mut seen) = (0, 0);
    let mut back: Option<(usize, usize)> = None;
    while seen < name.len() {
        match (pattern.get(at), match_one(&pattern[at..], name[seen])) {
            (Some('*'), _) => {
                back = Some((at, seen));
                at += 1;
            }
            (_, Some(length)) => {
                at += length;
                seen += 1;
            }
            _ => {
                let Some((star, from)) = back else { return false };
                back = Some((star, from + 1));
                at = star + 1;
                seen = from + 1;
            }
        }
    }
    pattern[at..].iter().all(|c| *c == '*')
}

/// Returns the length of the first element of `pattern`, if that matches `c`.
fn match_one(pattern: &[char], c: char) -> Option<usize> {
    let first = *pattern.first()?;
    let start = if matches!(pattern.get(1), Some('!' | '^')) { 2 } else { 1 };
    // The first member of a class may be `]`.
    let close = || pattern.iter().skip(start + 1).position(|end| *end == ']');
    let Some(last) = (first == '[').then(close).flatten() else {
        return (first == '?' || first == c).then_some(1);
    };
    let (mut class, mut found) = (&pattern[start..=start + last], false);
    loop {
        let (low, high, rest) = match class {
            [low, '-', high, rest @ ..] => (low, high, rest),
            [only, rest @ ..] => (only, only, rest),
            [] => return (found == (start == 1)).then_some(start + last + 2),
        };
        (class, found) = (rest, found || (*low..=*high).contains(&c));
    }
}

/// Returns whether the last component of `path` is a glob.
pub fn is_pattern(path: &str) -> bool {
    path.rsplit('/').next().is_some_and(|name| name.contains(['*', '?', '[']))
}

/// Parsed output of `TaskProlog`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPrologOutput {
    /// Text to prepend to the task's stdout, including newlines.
    pub print: String,
    /// The task's environment.
    pub environment: Vec<String>,
}

/// Applies the `export NAME=value`, `unset NAME` and `print text` lines of `TaskProlog` output.
/// Ignores other lines.
pub fn task_prolog_said(output: &str, environment: &[String]) -> TaskPrologOutput {
    let mut env: BTreeMap<String, String> = environment
        .iter()
        .filter_map(|entry| entry.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect();
    let mut print = String::new();
    for line in output.split_inclusive('\n') {
        let text = line.strip_suffix('\n').unwrap_or(line);
        if let Some(parsed) = text.strip_prefix("print ") {
            print.push_str(parsed.trim_start());
            print.push('\n');
        } else if let Some(parsed) = text.strip_prefix("export ") {
            if let Some((name, value)) = parsed.split_once('=') {
                env.insert(name.trim().to_owned(), value.to_owned());
            }
        } else if let Some(parsed) = text.strip_prefix("unset ") {
            env.remove(parsed.trim());
        }
    }
    let environment = env.into_iter().map(|(key, value)| format!("{key}={value}")).collect();
    TaskPrologOutput { print, environment }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body() -> CredentialBody {
        CredentialBody {
            step_id: flurm_wire::StepId::step(7, 0),
            job_account: Some("acct".into()),
            job_nhosts: 2,
            job_core_spec: NO_VAL16,
            job_hostlist: Some("n[1-2]".into()),
            ..CredentialBody::default()
        }
    }

    #[test]
    fn epilog_gets_the_exit_status() {
        let facts = JobFacts::of(&body(), AttemptId(5), "/home/a");
        let site = Site { cluster_name: "c", slurm_conf: "/etc/slurm.conf", node_name: "n1" };
        let has = |env: &[String], entry: &str| env.iter().any(|one| one == entry);
        let env = facts.environment(&site, ScriptContext::Prolog);
        for entry in ["SLURM_JOB_ID=7", "SLURM_JOB_ACCOUNT=acct", "SLURM_JOB_NUM_NODES=2"] {
            assert!(has(&env, entry), "{entry}: {env:?}");
        }
        assert!(!env.iter().any(|one| one.starts_with("SLURM_JOB_EXIT")));
        let ended = JobExit { status: 3 << 8, derived: 0 };
        let env = facts.environment(&site, ScriptContext::Epilog(Some(ended)));
        assert!(has(&env, "SLURM_JOB_EXIT_CODE2=3:0") && has(&env, "SLURM_JOB_EXIT_CODE=768"));
        let ended = JobExit { status: 9, derived: 0 };
        let env = facts.environment(&site, ScriptContext::Epilog(Some(ended)));
        assert!(has(&env, "SLURM_JOB_EXIT_CODE2=0:9"));
        assert_eq!(JobFacts::decode(&facts.encode()), Ok(facts));
    }

    #[test]
    fn prolog_gets_the_nodes_of_its_step_and_epilog_the_current_restart_count() {
        let site = Site { cluster_name: "c", slurm_conf: "/etc/slurm.conf", node_name: "n2" };
        let has = |facts: &JobFacts, context, entry: &str| {
            facts.environment(&site, context).iter().any(|one| one == entry)
        };
        let facts = JobFacts::of(&body(), AttemptId(5), "/").with_step_nodes(Some("n2"));
        assert!(has(&facts, ScriptContext::Prolog, "SLURM_JOB_NODELIST=n2"));
        let requeued = CredentialBody { job_restart_cnt: 1, ..body() };
        let facts = facts.updated(JobFacts::of(&requeued, AttemptId(5), "/"));
        for entry in ["SLURM_JOB_NODELIST=n[1-2]", "SLURM_JOB_RESTART_COUNT=1"] {
            assert!(has(&facts, ScriptContext::Epilog(None), entry), "{entry}");
        }
    }

    #[test]
    fn job_control_variables_are_prefixed_and_bounded() {
        let huge = format!("HUGE={}", "x".repeat(100 << 10));
        let entries = ["LD_PRELOAD=x", "SPANK_A=1", "FLURM_TERM=3", "NUL=\0", "bare", &huge];
        let plain = JobFacts::of(&body(), AttemptId(5), "/");
        let mut added = plain.clone().with_job_control(&entries.map(str::to_owned)).named;
        added.retain(|name, _| !plain.named.contains_key(name));
        assert_eq!(added.keys().collect::<Vec<_>>(), ["SPANK_A", "SPANK_LD_PRELOAD"]);
    }

    #[test]
    fn patterns_match_names() {
        for (pattern, name, expected) in [
            ("*", "a", true),
            ("*", ".a", false),
            ("*.sh", "one.sh", true),
            ("*.sh", "one.sh~", false),
            ("?0*x", "10abx", true),
            ("?0*x", "0x", false),
            ("a*b*c", "aXbYbZc", true),
            ("a*b*c", "aXbYbZ", false),
            ("", "", true),
            ("[0-9][ab]*", "1b.conf", true),
            ("[0-9]*", "b.conf", false),
            ("[!x]", "x", false),
            ("[]]", "]", true),
            ("a[", "a[", true),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} {name}");
        }
        assert!(is_pattern("/etc/p.d/*") && !is_pattern("/etc/*/p"));
    }

    #[test]
    fn a_task_prolog_prints_and_changes_the_environment() {
        let env = ["A=1", "B=2"].map(str::to_owned);
        let output = "print hello  you\nexport C=x=y\nunset A\nnonsense\nexport broken\nprint end";
        let parsed = task_prolog_said(output, &env);
        assert_eq!(parsed.print, "hello  you\nend\n");
        assert_eq!(parsed.environment, ["B=2", "C=x=y"]);
    }
}
