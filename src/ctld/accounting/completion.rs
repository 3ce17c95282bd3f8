//! Job completion logging: `JobCompType=jobcomp/filetxt` and `jobcomp/script`.

use flurm_base::{Time, Zone, calendar};
use flurm_conf::Conf;
use flurm_model::{JobEnd, JobFlags, JobRecord, Limit};
use flurm_wire::token::sluid_text;

use super::messages::node_lists;

/// The default `JobCompLoc` of `jobcomp/filetxt`.
const FILE_DEFAULT: &str = "/var/log/slurm_jobcomp.log";
/// Names of the base states, by number.
const STATES: [&str; 12] = [
    "PENDING",
    "RUNNING",
    "SUSPENDED",
    "COMPLETED",
    "CANCELLED",
    "FAILED",
    "TIMEOUT",
    "NODE_FAIL",
    "PREEMPTED",
    "BOOT_FAIL",
    "DEADLINE",
    "OUT_OF_MEMORY",
];

/// Where finished jobs are logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sink {
    /// A line is appended to this file.
    File(String),
    /// This program is run.
    Script(String),
}

impl Sink {
    /// Reads `JobCompType` and `JobCompLoc`; `None` without a supported plugin.
    pub fn of(conf: &Conf) -> Option<Self> {
        let location = Some(conf.text("JobCompLoc")).filter(|path| !path.is_empty());
        match conf.text("JobCompType").trim_start_matches("jobcomp/") {
            "filetxt" => Some(Self::File(location.unwrap_or(FILE_DEFAULT).to_owned())),
            "script" => Some(Self::Script(location.unwrap_or(FILE_DEFAULT).to_owned())),
            _ => None,
        }
    }
}

/// A finished attempt, with the names that only the host can look up.
#[derive(Clone, Copy, Debug)]
pub struct Completion<'a> {
    /// Its record.
    pub job: &'a JobRecord,
    /// Its end.
    pub end: &'a JobEnd,
    /// The name of its user.
    pub user: &'a str,
    /// The name of its group.
    pub group: &'a str,
    /// `ClusterName`; `None` if the job has no association.
    pub cluster: Option<&'a str>,
}

/// Formats a wait status as `code:signal`.
fn exit_code(status: u32) -> String {
    match status & 0x7f {
        0 => format!("{}:0", (status >> 8) & 0xff),
        signal => format!("0:{signal}"),
    }
}

impl Completion<'_> {
    /// A requeued attempt is logged as pending, as in Slurm.
    fn state(&self) -> &'static str {
        if self.end.state == JobFlags::RESIZING {
            return "RESIZING";
        }
        let number = if self.end.state == JobFlags::REQUEUE { 0 } else { self.end.state };
        STATES.get(number as usize).copied().unwrap_or("UNKNOWN")
    }

    fn cpus(&self) -> u64 {
        self.job.allocated.iter().find(|(name, _)| name == "cpu").map_or(0, |(_, count)| *count)
    }

    fn partition(&self) -> String {
        self.job.partitions.first().map(|name| name.as_str().to_owned()).unwrap_or_default()
    }

    fn requested(&self) -> String {
        let one = |(name, count): &(String, u64)| match (name.as_str(), *count) {
            ("mem", mb) if mb % (1 << 20) == 0 => format!("mem={}T", mb >> 20),
            ("mem", mb) if mb % (1 << 10) == 0 => format!("mem={}G", mb >> 10),
            ("mem", mb) => format!("mem={mb}M"),
            _ => format!("{name}={count}"),
        };
        self.job.requested.iter().map(one).collect::<Vec<_>>().join(",")
    }

    /// The line of `jobcomp/filetxt`. Control characters in a job's texts become `?`, so that a job
    /// cannot forge a line.
    pub fn line(&self, zone: &Zone) -> String {
        let (job, request) = (self.job, &self.job.request);
        let local = |time: Time| {
            let text = calendar::text(Time::from_secs(zone.local(time)));
            text.trim_end_matches(".000000").to_owned()
        };
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let mut fields = vec![
            ("JobId", job.key.job.to_string()),
            ("UserId", format!("{}({})", self.user, request.uid)),
            ("GroupId", format!("{}({})", self.group, request.gid)),
            ("Name", if request.name.is_empty() { "(null)".into() } else { request.name.clone() }),
            ("JobState", self.state().to_owned()),
            ("Partition", self.partition()),
            ("TimeLimit", limit_text(job.time_limit, |minutes| minutes.to_string())),
            ("StartTime", local(job.start.unwrap_or(self.end.at))),
            ("EndTime", local(self.end.at)),
            ("NodeList", node_lists(&job.nodes).0.unwrap_or_else(|| "(null)".into())),
            ("NodeCnt", job.nodes.len().to_string()),
            ("ProcCnt", self.cpus().to_string()),
            ("WorkDir", request.work_dir.clone()),
            ("ReservationName", text(&request.reservation)),
            ("Tres", self.requested()),
            ("Account", text(&request.account)),
            ("QOS", text(&request.qos)),
            ("WcKey", text(&request.wckey)),
            ("Cluster", self.cluster.unwrap_or("unknown").to_owned()),
            ("SubmitTime", local(Time::from_secs(job.key.submit_s))),
            ("EligibleTime", job.eligible.map_or_else(|| "unknown".into(), local)),
        ];
        if let Some((array, task)) = job.array.as_ref().and_then(|it| Some((it.job, it.task?))) {
            fields.extend([("ArrayJobId", array.to_string()), ("ArrayTaskId", task.to_string())]);
        }
        if let Some((leader, offset)) = job.het {
            fields.extend([("HetJobId", leader.to_string()), ("HetJobOffset", offset.to_string())]);
        }
        fields.push(("DerivedExitCode", exit_code(self.end.derived_exit_status)));
        fields.push(("ExitCode", exit_code(self.end.exit_status)));
        let line: String = fields.iter().map(|(name, value)| format!("{name}={value} ")).collect();
        line.replace(char::is_control, "?") + "\n"
    }

    /// The environment of `jobcomp/script`.
    pub fn environment(&self) -> Vec<String> {
        let (job, request, array) = (self.job, &self.job.request, self.job.array.as_ref());
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let seconds = |time: Option<Time>| time.map_or(0, Time::secs).to_string();
        let mut all = vec![
            ("JOBID", job.key.job.to_string()),
            ("SLUID", sluid_text(job.key.index)),
            ("ORIGINAL_SLUID", sluid_text(job.key.index)),
            ("EXITCODE", exit_code(self.end.exit_status)),
            ("DERIVED_EC", exit_code(self.end.derived_exit_status)),
            ("ARRAYJOBID", array.map_or(0, |array| array.job.0).to_string()),
            ("ARRAYTASKID", array.and_then(|it| it.task).unwrap_or(flurm_wire::NO_VAL).to_string()),
            ("UID", request.uid.to_string()),
            ("GID", request.gid.to_string()),
            ("START", seconds(job.start.or(Some(self.end.at)))),
            ("END", seconds(Some(self.end.at))),
            ("SUBMIT", job.key.submit_s.to_string()),
            ("ELIGIBLE", seconds(job.eligible)),
            ("PROCS", self.cpus().to_string()),
            ("NODECNT", job.nodes.len().to_string()),
            (
                "DB_FLAGS",
                if job.start.is_some() { "SchedMain,StartReceived" } else { "StartReceived" }
                    .to_owned(),
            ),
            ("BATCH", if request.is_batch { "yes" } else { "no" }.to_owned()),
            ("CLUSTER", self.cluster.unwrap_or_default().to_owned()),
            ("CONSTRAINTS", text(&request.features)),
            ("NODES", text(&node_lists(&job.nodes).0)),
            ("ACCOUNT", text(&request.account)),
            ("JOBNAME", request.name.clone()),
            ("JOBSTATE", self.state().to_owned()),
            ("PARTITION", self.partition()),
            ("QOS", text(&request.qos)),
            ("DEPENDENCY", text(&request.dependency)),
            ("WORK_DIR", request.work_dir.clone()),
            ("RESERVATION", text(&request.reservation)),
            ("USERNAME", self.user.to_owned()),
            ("GROUPNAME", self.group.to_owned()),
            ("STATEREASONPREV", job.reason.text().to_owned()),
            ("LIMIT", limit_text(job.time_limit, duration)),
            ("PATH", "/usr/bin:/bin:/usr/sbin:/sbin".to_owned()),
        ];
        if let Some((leader, offset)) = job.het {
            let ids = ["PACKJOBID", "HETJOBID"].map(|name| (name, leader.to_string()));
            all.extend(ids);
            all.extend(["PACKJOBOFFSET", "HETJOBOFFSET"].map(|name| (name, offset.to_string())));
        }
        let streams = ["STDIN", "STDOUT", "STDERR"].into_iter().zip(&request.streams);
        all.extend(streams.filter_map(|(name, path)| Some((name, path.clone()?))));
        all.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }
}

fn limit_text(limit: Limit, text: fn(u32) -> String) -> String {
    match limit {
        Limit::Max(minutes) => text(minutes),
        Limit::Unlimited => "UNLIMITED".into(),
    }
}

fn duration(minutes: u32) -> String {
    match (minutes / 1_440, minutes / 60 % 24, minutes % 60) {
        (0, hours, minutes) => format!("{hours:02}:{minutes:02}:00"),
        (days, hours, minutes) => format!("{days}-{hours:02}:{minutes:02}:00"),
    }
}
