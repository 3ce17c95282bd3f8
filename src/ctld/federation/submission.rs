//! Turns an offered job back into a submission, so that a sibling's checks and `JobSubmitPlugins`
//! treat it as if its owner had submitted it there. The inverse of [`crate::job::submit`].

use flurm_base::Time;
use flurm_model::{AllocClient, JobSpec, Limit, OpenMode, Sharing, Size};
use flurm_wire::records::JobDesc;
use flurm_wire::{INFINITE, Message, NO_VAL, NO_VAL16, NO_VAL64, Text, UnixTime};

use crate::job::submit::NICE_OFFSET;
use crate::options::stored;

fn text(value: &Option<String>) -> Option<Text> {
    value.as_deref().map(Text::from)
}

fn texts(values: &[String]) -> Vec<Text> {
    values.iter().map(|value| Text::from(value.as_str())).collect()
}

fn joined<'a>(names: impl Iterator<Item = &'a str>) -> Option<Text> {
    let list = names.collect::<Vec<_>>().join(",");
    (!list.is_empty()).then(|| Text::from(list.as_str()))
}

fn count(value: Option<u16>) -> u16 {
    value.unwrap_or(NO_VAL16)
}

fn flag(value: Option<bool>) -> u16 {
    count(value.map(u16::from))
}

fn time(value: Option<Time>) -> UnixTime {
    UnixTime(value.map_or(0, Time::secs))
}

/// The request for a job of cluster `origin`. One without a script is an allocation for `client`.
pub fn submission(spec: &JobSpec, client: Option<&AllocClient>, origin: &str) -> Message {
    let mut desc = Box::new(job(spec));
    desc.origin_cluster = Some(origin.into());
    desc.spank_job_env = spec.spank_variables().map(|entry| entry.as_str().into()).collect();
    desc.argv = spec.requests.details.command.as_deref().map(Text::from).into_iter().collect();
    if let Some(hosts) = spec.requests.details.task_hosts.as_deref() {
        desc.req_nodes = Some(hosts.into());
    }
    if let Some(batch) = &spec.batch {
        desc.script = Some(batch.script.as_str().into());
        desc.argv = texts(&batch.argv);
        desc.environment = texts(&batch.environment);
        return Message::RequestSubmitBatchJob(desc);
    }
    if let Some(client) = client {
        desc.resp_host = Some(client.host.as_str().into());
        (desc.alloc_resp_port, desc.other_port) = (client.allocation_port, client.message_port);
    }
    Message::RequestResourceAllocation(desc)
}

fn job(spec: &JobSpec) -> JobDesc {
    let warning = spec.warning.map_or((0, 0, 0), |it| (it.signal, it.before_s, it.flags));
    JobDesc {
        name: Some(spec.name.as_str().into()),
        user_id: spec.uid,
        group_id: spec.gid,
        account: text(&spec.account),
        partition: joined(spec.partitions.iter().map(|name| name.as_str())),
        qos: spec.qos_list().map(Into::into).or_else(|| text(&spec.qos)),
        comment: text(&spec.comment),
        work_dir: Some(spec.work_dir.as_str().into()),
        std_in: text(&spec.streams.std_in),
        std_out: text(&spec.streams.std_out),
        std_err: text(&spec.streams.std_err),
        open_mode: match spec.streams.open_mode {
            None => 0,
            Some(OpenMode::Append) => 1,
            Some(OpenMode::Truncate) => 2,
        },
        time_limit: match spec.time_limit {
            None => NO_VAL,
            Some(Limit::Unlimited) => INFINITE,
            Some(Limit::Max(minutes)) => minutes,
        },
        time_min: spec.time_min.unwrap_or(NO_VAL),
        priority: NO_VAL,
        nice: NICE_OFFSET.wrapping_add_signed(spec.nice),
        begin_time: time(spec.begin),
        deadline: time(spec.deadline),
        req_nodes: joined(spec.nodes_required.iter().map(|name| name.as_str())),
        exc_nodes: joined(spec.nodes_excluded.iter().map(|name| name.as_str())),
        features: text(&spec.features),
        shared: count(spec.sharing.map(|sharing| match sharing {
            Sharing::Exclusive => 0,
            Sharing::Oversubscribe => 1,
            Sharing::User => 2,
            Sharing::Mcs => 3,
            Sharing::Topology => 4,
        })),
        contiguous: spec.contiguous.into(),
        requeue: flag(spec.requeue),
        kill_on_node_fail: spec.kill_on_node_fail.into(),
        mail_type: spec.mail.types,
        mail_user: text(&spec.mail.user),
        warn_signal: warning.0,
        warn_time: warning.1,
        warn_flags: warning.2,
        reboot: flag(spec.reboot.then_some(true)),
        wait_all_nodes: flag(spec.wait_all_nodes),
        alloc_node: text(&spec.submit_host),
        submit_line: spec.submit_line.as_deref().map(Into::into),
        alloc_sid: spec.alloc_sid,
        reservation: text(&spec.requests.reservation_text()),
        job_size_str: spec.requests.details.node_counts.as_deref().map(Into::into),
        ..with_size(&spec.size, stored::write(&spec.requests))
    }
}

fn with_size(size: &Size, desc: JobDesc) -> JobDesc {
    JobDesc {
        min_cpus: size.cpus_min,
        max_cpus: size.cpus_max.unwrap_or(NO_VAL),
        min_nodes: size.nodes_min,
        max_nodes: size.nodes_max.unwrap_or(NO_VAL),
        num_tasks: size.tasks.unwrap_or(NO_VAL),
        ntasks_per_node: count(size.tasks_per_node),
        ntasks_per_socket: count(size.tasks_per_socket),
        ntasks_per_core: count(size.tasks_per_core),
        ntasks_per_board: count(size.tasks_per_board),
        ntasks_per_tres: count(size.tasks_per_tres),
        cpus_per_task: count(size.cpus_per_task),
        pn_min_cpus: count(size.cpus_per_node_min),
        pn_min_memory: size.memory.map_or(NO_VAL64, |it| crate::view::context::memory(Some(it))),
        pn_min_tmp_disk: size.tmp_disk_mb,
        boards_per_node: count(size.boards_per_node),
        sockets_per_board: count(size.sockets_per_board),
        sockets_per_node: count(size.sockets_per_node),
        cores_per_socket: count(size.cores_per_socket),
        threads_per_core: count(size.threads_per_core),
        overcommit: size.overcommit.into(),
        core_spec: count(size.core_spec),
        ..desc
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Identity;
    use crate::access::identity::Level;
    use crate::job::submit::{Submitter, batch_job};

    #[test]
    fn a_submission_gives_the_spec_that_it_was_made_from() {
        let submitter = Submitter {
            identity: &Identity { uid: 1000, gid: 100 },
            user_name: Some("user".into()),
            groups: vec![100],
            level: Level::User,
            client_release: flurm_wire::Release::NEWEST.version(),
            array_size_max: 10,
            gres_types: &["gpu".to_owned()],
        };
        let plain = JobDesc {
            script: Some("#!/bin/sh\n".into()),
            environment: vec!["A=b".into()],
            ..JobDesc::default()
        };
        let full = JobDesc {
            partition: Some("a,b".into()),
            req_nodes: Some("n[1-3]".into()),
            exc_nodes: Some("n9".into()),
            reservation: Some("r1,r2".into()),
            tres_per_node: Some("gres/gpu:2".into()),
            argv: vec!["job.sh".into(), "two words".into()],
            begin_time: UnixTime(5_000),
            pn_min_memory: crate::job::submit::MEM_PER_CPU | 100,
            nice: NICE_OFFSET + 5,
            time_limit: INFINITE,
            min_nodes: 2,
            num_tasks: 4,
            cpus_per_task: 2,
            shared: 2,
            requeue: 0,
            open_mode: 1,
            warn_signal: 10,
            warn_time: 60,
            req_switch: 1,
            ..plain.clone()
        };
        for desc in [plain, full] {
            let spec = batch_job(&desc, &submitter).unwrap();
            let Message::RequestSubmitBatchJob(again) = submission(&spec, None, "a") else {
                panic!()
            };
            assert_eq!(batch_job(&again, &submitter).unwrap(), spec);
        }
    }
}
