//! The commands that list a site, and the records in their output.

use super::{Record, Records};

/// Separates fields, and ends a record, where a command lets the caller choose. Users' text can
/// contain any printable character.
const SEPARATOR: &str = "\u{1f}";
const TERMINATOR: &str = "\u{1e}\n";

/// A listing of one kind of record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    name: &'static str,
    command: &'static str,
    syntax: Syntax,
    /// Separated by commas; those that identify a record come first.
    fields: &'static str,
    identifying: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Syntax {
    /// `--Format` of squeue and sinfo.
    Format,
    /// `Key=value` words of `scontrol --oneliner`.
    Pairs,
    Sacct,
    Sacctmgr,
    Sreport,
    Sshare,
}

/// The times that the views of the history cover, in Unix time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The start.
    pub from: i64,
    /// When the first listing was made.
    pub until: i64,
}

impl Window {
    /// The `days` before `until`.
    pub fn before(until: i64, days: u32) -> Self {
        Self { from: until - i64::from(days) * 86_400, until }
    }
}

impl View {
    /// The queue, with each task of an array.
    pub const JOBS: Self = Self {
        name: "jobs",
        command: "squeue --all --noheader --array --states=all",
        syntax: Syntax::Format,
        fields: "JobArrayID,State,Reason,RestartCnt,UserName,Account,QOS,Partition,Name,Comment,\
                 TimeLimit,SubmitTime,StartTime,NodeList,NumNodes,NumCPUs,MinMemory,Feature,\
                 Licenses,Reservation,Dependency,Nice,WorkDir,Command",
        identifying: 1,
    };
    /// Shares and fair-share usage.
    pub const SHARES: Self = Self {
        name: "shares",
        command: "sshare --all --noheader --parsable2 --partition",
        syntax: Syntax::Sshare,
        fields: "Account,User,Partition,RawShares,RawUsage",
        identifying: 3,
    };
    /// The jobs that have ended since the first listing. It is not compared.
    pub const ENDED: Self = Self {
        name: "ended jobs",
        command: "sacct --allusers --allocations --noheader --parsable2",
        syntax: Syntax::Sacct,
        fields: "JobID,End",
        identifying: 1,
    };
    /// The views of the controller.
    pub const OF_CONTROLLER: [Self; 3] = [
        Self::JOBS,
        Self {
            name: "nodes",
            command: "sinfo --all --noheader --Node",
            syntax: Syntax::Format,
            fields: "NodeList,PartitionName,Available,Time,Reason,CPUs,Memory,Features,Gres",
            identifying: 2,
        },
        Self {
            name: "reservations",
            command: "scontrol --oneliner show reservation",
            syntax: Syntax::Pairs,
            fields: "ReservationName,StartTime,EndTime,Nodes,CoreCnt,Flags,Users,Groups,Accounts,\
                     Licenses",
            identifying: 1,
        },
    ];
    /// The views that need an accounting storage.
    pub const OF_STORAGE: [Self; 7] = [
        Self::SHARES,
        Self::of_catalog(
            "associations",
            "sacctmgr --noheader --parsable2 show association",
            "Cluster,Account,User,Partition,ID,ParentName,Share,Priority,QOS,DefaultQOS,GrpJobs,\
             GrpSubmit,GrpTRES,GrpTRESMins,GrpWall,MaxJobs,MaxSubmit,MaxTRES,MaxTRESMins,MaxWall",
            4,
        ),
        Self::of_catalog(
            "QOS",
            "sacctmgr --noheader --parsable2 show qos",
            "Name,ID,Priority,Flags,Preempt,PreemptMode,GraceTime,UsageFactor,GrpJobs,GrpSubmit,\
             GrpTRES,GrpTRESMins,GrpWall,MaxTRES,MaxTRESPU,MaxJobsPU,MaxSubmitPU,MaxWall,MinTRES",
            1,
        ),
        Self::of_catalog(
            "users",
            "sacctmgr --noheader --parsable2 show user withcoord",
            "User,DefaultAccount,AdminLevel,Coordinators",
            1,
        ),
        Self {
            name: "finished jobs and steps",
            command: "sacct --allusers --duplicates --noheader --parsable2",
            syntax: Syntax::Sacct,
            fields: "JobIDRaw,Submit,End,JobID,User,Account,Partition,QOS,State,ExitCode,Start,\
                     ElapsedRaw,NodeList,AllocTRES,ReqTRES,TotalCPU,MaxRSS",
            identifying: 2,
        },
        Self {
            name: "account usage",
            command: "sreport --noheader --parsable2 -t seconds cluster AccountUtilizationByUser",
            syntax: Syntax::Sreport,
            fields: "Cluster,Account,Login,Used",
            identifying: 3,
        },
        Self {
            name: "cluster usage",
            command: "sreport --noheader --parsable2 -t seconds cluster Utilization",
            syntax: Syntax::Sreport,
            fields: "Cluster,Allocated,Down,Idle,Reported",
            identifying: 1,
        },
    ];

    const fn of_catalog(
        name: &'static str,
        command: &'static str,
        fields: &'static str,
        identifying: usize,
    ) -> Self {
        Self { name, command, syntax: Syntax::Sacctmgr, fields, identifying }
    }

    /// The kind of record, in the plural.
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// The program and its arguments. It must run with `SLURM_TIME_FORMAT=%s`.
    pub fn command(self, window: Window) -> Vec<String> {
        let Window { from, until } = window;
        let fields = self.fields;
        let more = match self.syntax {
            Syntax::Format => {
                let list = fields.replace(',', &format!(":{SEPARATOR},"));
                vec![format!("--Format={list}:{}", TERMINATOR.trim_end_matches('\n'))]
            }
            Syntax::Pairs => Vec::new(),
            Syntax::Sacct => {
                let (from, end) = match self == Self::ENDED {
                    true => (until, "now".to_owned()),
                    false => (from, format!("uts{until}")),
                };
                let times = [format!("--starttime=uts{from}"), format!("--endtime={end}")];
                let format = [format!("--delimiter={SEPARATOR}"), format!("--format={fields}")];
                times.into_iter().chain(format).collect()
            }
            Syntax::Sacctmgr => vec![format!("format={fields}")],
            // Whole hours that slurmdbd has had five minutes to roll up.
            Syntax::Sreport => {
                let [from, until] = [from, until - 300].map(|time| time - time.rem_euclid(3_600));
                vec![
                    format!("start=uts{from}"),
                    format!("end=uts{until}"),
                    format!("format={fields}"),
                ]
            }
            Syntax::Sshare => vec![format!("--format={fields}")],
        };
        self.command.split(' ').map(str::to_owned).chain(more).collect()
    }

    /// Splits the command's output.
    pub fn parse(self, output: &str) -> Records {
        let names = || self.fields.split(',');
        let terminator = if self.syntax == Syntax::Format { TERMINATOR } else { "\n" };
        let mut records = Records::new();
        for line in output.split_terminator(terminator) {
            let values: Vec<&str> = match self.syntax {
                Syntax::Format | Syntax::Sacct => line.split(SEPARATOR).collect(),
                Syntax::Sacctmgr | Syntax::Sreport | Syntax::Sshare => line.split('|').collect(),
                Syntax::Pairs => {
                    let pairs = || line.split(' ').filter_map(|word| word.split_once('='));
                    let value = |name| pairs().find(|pair| pair.0 == name).map_or("", |it| it.1);
                    names().map(value).collect()
                }
            };
            let values: Vec<&str> = values.into_iter().map(str::trim).collect();
            let record: Record = names()
                .zip(&values)
                .map(|(name, it)| (name.to_owned(), (*it).to_owned()))
                .collect();
            let is_unfinished = record.get("End").is_some_and(|end| end.parse::<i64>().is_err());
            if values.len() >= names().count() && !values[0].is_empty() && !is_unfinished {
                let identity = values[..self.identifying].iter().filter(|it| !it.is_empty());
                records.insert(identity.copied().collect::<Vec<_>>().join(" "), record);
            }
        }
        records
    }
}
