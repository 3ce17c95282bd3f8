//! Refuses requests that would exceed `MaxJobDataMB` or `MaxUserJobDataMB`, or the room on the
//! controllers' disks.
//!
//! Every controller holds all job data. The check precedes the proposal, so requests that
//! are decided at the same time can exceed a limit by their own size.

use flurm_model::{Cluster, Command, DataGrowth, Errno, Operation, Refusal};
use flurm_wire::Message;

use crate::Action;
use crate::job::cron;

const MB: u64 = 1 << 20;
/// Default of `MaxJobDataMB`, in bytes.
const CLUSTER_DEFAULT: u64 = 4096 * MB;
/// Default of `MaxUserJobDataMB`, in bytes.
const USER_DEFAULT: u64 = 2048 * MB;

/// Replaces a proposal with its refusal if the job data would exceed a configured limit. With
/// `disk_space`, the limits are that many bytes instead, and half as many for one user.
pub(crate) fn enforce(action: Action, cluster: &Cluster, disk_space: Option<u64>) -> Action {
    let commands = match &action {
        Action::Propose(command, _) => std::slice::from_ref(command),
        Action::ProposeMany(commands, _) => commands.as_slice(),
        _ => return action,
    };
    Budget { cluster, disk_space, earlier: 0 }.refusal(commands).map_or(action, Action::Reply)
}

struct Budget<'a> {
    cluster: &'a Cluster,
    /// Replaces the configured limits.
    disk_space: Option<u64>,
    /// Bytes that the request's earlier commands add.
    earlier: u64,
}

impl Budget<'_> {
    fn refusal(mut self, commands: &[Box<Command>]) -> Option<Message> {
        commands.iter().find_map(|command| {
            let refused = self.charge(command).err()?;
            Some(match command.operation {
                Operation::SetCrontab { .. } => cron::refused((0, 0), &refused),
                _ => refused.into(),
            })
        })
    }

    /// Bytes in use and allowed: for the user, and for the cluster.
    fn usage(&self, uid: u32) -> [(u64, u64); 2] {
        let limits = self.cluster.settings().admission;
        let user = self.disk_space.map(|space| space / 2).or(limits.user_job_data_bytes);
        let all = self.disk_space.or(limits.job_data_bytes);
        [
            (self.cluster.user_data_bytes(uid), user.unwrap_or(USER_DEFAULT)),
            (self.cluster.data_bytes(), all.unwrap_or(CLUSTER_DEFAULT)),
        ]
    }

    fn charge(&mut self, command: &Command) -> Result<(), Refusal> {
        let left =
            |(used, most): (u64, u64)| most.saturating_sub(used).saturating_sub(self.earlier);
        let space = |uid| self.usage(uid).into_iter().map(left).min().unwrap_or(0);
        let Some(DataGrowth { uid, bytes }) = self.cluster.data_growth(command, space) else {
            return Ok(());
        };
        let refuse = |errno: Errno, whose: &str, key: &str, (used, most): (u64, u64)| {
            let (errno, limit) = match self.disk_space {
                Some(_) => (
                    Errno::ESLURM_WRITING_TO_FILE,
                    format!("the space for it on the controllers' disks ({} KB)", most / 1024),
                ),
                None => (errno, format!("{key} ({})", most / MB)),
            };
            let text = format!(
                "job data of {whose} would exceed {limit}: {} KB are stored and the request \
                 adds {} KB; a job's data is freed MinJobAge after its end",
                used.div_ceil(1024),
                bytes.saturating_add(self.earlier).div_ceil(1024),
            );
            Err(Refusal::new(errno, text))
        };
        let [user, all] = self.usage(uid);
        // The errors of Slurm's MaxSubmitJobs and MaxJobCount; sbatch retries only the second.
        if bytes > left(user) {
            return refuse(
                Errno::ESLURM_ACCOUNTING_POLICY,
                &format!("UID {uid}"),
                "MaxUserJobDataMB",
                user,
            );
        }
        if bytes > left(all) {
            return refuse(Errno::ESLURM_MAX_JOB_COUNT, "all users", "MaxJobDataMB", all);
        }
        self.earlier += bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flurm_base::{JobId, RequestKey, Time};
    use flurm_model::{Actor, Batch, JobChanges, JobSpec, PriorityChange};

    use super::*;
    use crate::request::{Gather, ReplyKind};

    const AT: Time = Time::from_micros(1_000_000);
    const BY: Actor = Actor { uid: 1, privileged: false };

    /// A cluster that allows 1 MB for each user and 2 MB in all.
    fn cluster() -> Cluster {
        let text = "ClusterName=c\nSlurmctldHost=c\nNodeName=n1\n\
                    PartitionName=main Nodes=n1 Default=YES\n";
        let load = |_: &str| Ok(text.to_owned());
        let mut config = crate::cluster_config(&flurm_conf::parse(&load, "slurm.conf").unwrap(), 0);
        config.settings.admission.user_job_data_bytes = Some(MB);
        config.settings.admission.job_data_bytes = Some(2 * MB);
        let mut cluster = crate::test_support::new_cluster();
        cluster.apply(&Operation::configure(Box::new(config)).at(AT));
        cluster
    }

    /// A job with a script of 800 KB.
    fn spec(uid: u32, letter: &str) -> JobSpec {
        let batch = Batch { script: letter.repeat(800 << 10), ..Batch::default() };
        JobSpec { uid, batch: Some(Arc::new(batch)), ..JobSpec::default() }
    }

    fn submit(uid: u32, letter: &str, key: u8) -> Command {
        let (key, spec) = (Some(RequestKey([key; 16])), Box::new(spec(uid, letter)));
        Operation::submit(key, BY, spec).at(AT)
    }

    fn update(changes: JobChanges) -> Command {
        Operation::update(JobId(1), BY, Box::new(changes)).at(AT)
    }

    fn comment(bytes: usize) -> Command {
        update(JobChanges { comment: Some("c".repeat(bytes)), ..JobChanges::default() })
    }

    /// Applies the command, or returns the text of its refusal.
    fn request(cluster: &mut Cluster, command: Command) -> Result<(), String> {
        match enforce(Action::Propose(Box::new(command), ReplyKind::Code), cluster, None) {
            Action::Propose(command, _) => {
                cluster.apply(&command);
                Ok(())
            }
            Action::Reply(Message::ResponseSlurmRcMsg(reply)) => Err(reply.err_msg.unwrap()),
            Action::Reply(Message::ResponseUpdateCrontab(reply)) => Err(reply.err_msg.unwrap()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn each_limit_is_named_and_stored_data_is_free() {
        let mut cluster = cluster();
        assert_eq!(request(&mut cluster, submit(1, "a", 1)), Ok(()));
        let text = request(&mut cluster, submit(1, "b", 2)).unwrap_err();
        assert!(text.contains("UID 1 would exceed MaxUserJobDataMB (1)"), "{text}");
        assert_eq!(request(&mut cluster, submit(1, "a", 3)), Ok(()));
        assert_eq!(request(&mut cluster, submit(2, "b", 4)), Ok(()));
        let text = request(&mut cluster, submit(3, "c", 5)).unwrap_err();
        assert!(text.contains("would exceed MaxJobDataMB (2)"), "{text}");
        assert_eq!(cluster.jobs_count(), 3);
    }

    #[test]
    fn hetjobs_crontabs_and_updates_are_limited() {
        let mut cluster = cluster();
        cluster.apply(&submit(1, "a", 1));
        let specs = vec![spec(1, "b")];
        let het = Operation::SubmitHet { key: None, by: BY, specs, client: None, submit_key: None }
            .at(AT);
        let text = Some("#".repeat(300 << 10));
        let crontab = Operation::SetCrontab { by: BY, uid: 1, text, specs: Vec::new() }.at(AT);
        for command in [het, crontab, comment(300 << 10)] {
            assert!(request(&mut cluster, command).unwrap_err().contains("MaxUserJobDataMB"));
        }
        let many = |count| {
            let commands = vec![Box::new(comment(150 << 10)); count];
            enforce(Action::ProposeMany(commands, Gather::FirstRefusal), &cluster, None)
        };
        assert!(matches!((many(1), many(2)), (Action::ProposeMany(..), Action::Reply(_))));
    }

    #[test]
    fn a_user_over_the_limit_can_retry_hold_and_shrink() {
        let mut cluster = cluster();
        for command in [submit(1, "a", 1), submit(1, "b", 2), comment(9_000)] {
            cluster.apply(&command);
        }
        let priority = Some(PriorityChange::Hold { as_user: true });
        let hold = update(JobChanges { priority, nice: Some(9_999), ..JobChanges::default() });
        for command in [submit(1, "b", 2), hold, comment(5_000)] {
            assert_eq!(request(&mut cluster, command), Ok(()));
        }
        assert!(request(&mut cluster, submit(1, "b", 3)).is_err());
    }
}
