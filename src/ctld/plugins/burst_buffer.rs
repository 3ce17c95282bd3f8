//! Burst buffers: request parsing, the Lua calls of each stage, and listings
//! (`burst_buffer_lua.c`).

use std::time::Duration;

use flurm_base::JobId;
use flurm_conf::BurstConf;
use flurm_model::{BurstPool, BurstRules, BurstStage, Errno, Job, JobSpec, Refusal, Settings};
use flurm_wire::records::{
    BurstBuffer, BurstBufferInfo, BurstBufferInfoMsg, BurstBufferPool, JobDesc,
};
use flurm_wire::{Message, NO_VAL, UnixTime};

use crate::access::identity::Identity;
use crate::access::visibility::Visibility;
use crate::job::submit::text;
use crate::view::context::ViewContext;

/// Converts burst_buffer.conf. The host adds the pools from `slurm_bb_pools`.
pub fn burst_rules(conf: &BurstConf) -> BurstRules {
    BurstRules {
        directive: conf.directive.clone(),
        pools: Vec::new(),
        allow_users: conf.allow_users.clone(),
        deny_users: conf.deny_users.clone(),
        tears_down_failures: conf.tears_down_failures,
        is_private: conf.is_private,
        stage_in_s: conf.stage_in_s,
        stage_out_s: conf.stage_out_s,
        other_s: conf.other_s,
    }
}

/// One function to call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BurstCall {
    /// Name of the Lua function.
    pub function: &'static str,
    /// Positional arguments.
    pub arguments: Vec<String>,
    /// Timeout.
    pub wait: Duration,
}

/// The functions of a stage, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BurstWork {
    /// The job's script.
    pub script: String,
    /// Job attributes, as `name=value`.
    pub about: Vec<String>,
    /// The functions.
    pub calls: Vec<BurstCall>,
}

/// Collects the burst buffer directives from `--bb` and the script into `spec`.
pub(crate) fn parse_request(
    desc: &JobDesc,
    spec: &mut JobSpec,
    settings: &Settings,
) -> Result<(), Refusal> {
    let option = text(&desc.burst_buffer);
    let Some(rules) = &settings.burst else {
        return match option {
            None => Ok(()),
            Some(_) => {
                let text = "--bb: BurstBufferType is not configured";
                Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text))
            }
        };
    };
    let script = spec.batch.as_ref().map_or("", |batch| batch.script.as_str());
    let head = script.lines().take_while(|line| line.starts_with('#'));
    let option = option.unwrap_or_default();
    let directive = format!("#{}", rules.directive);
    let lines = option.lines().chain(head).filter(|line| line.starts_with(&directive));
    let lines: Vec<&str> = lines.collect();
    if lines.is_empty() && !option.is_empty() {
        return Err(Refusal::from(INVALID_REQUEST));
    }
    if !lines.is_empty() {
        check_user(spec, rules)?;
    }
    spec.requests.burst_buffer = (!lines.is_empty()).then(|| lines.join("\n"));
    Ok(())
}

/// Checks that the job's owner may use burst buffers (`bb_p_job_validate`).
fn check_user(spec: &JobSpec, rules: &BurstRules) -> Result<(), Refusal> {
    let number = spec.uid.to_string();
    let named = |list: &[String]| {
        list.iter().any(|name| *name == number || Some(name) == spec.user_name.as_ref())
    };
    let refusal = match () {
        () if spec.uid == 0 => "User root can not allocate burst buffers",
        () if !rules.allow_users.is_empty() && !named(&rules.allow_users) => {
            "User not found in AllowUsers"
        }
        () if named(&rules.deny_users) => "User found in DenyUsers",
        () => return Ok(()),
    };
    Err(Refusal::new(Errno::ESLURM_BURST_BUFFER_PERMISSION, refusal))
}

const INVALID_REQUEST: Errno = Errno::ESLURM_INVALID_BURST_BUFFER_REQUEST;

/// Builds the reply for a submission that `slurm_bb_job_process` refused.
pub fn burst_refused(text: &str) -> Message {
    Refusal::new(INVALID_REQUEST, format!("burst_buffer/lua: {text}")).into()
}

/// Pools as `slurm_bb_pools` names them: `{"pools":[{"id":"a","quantity":10,"granularity":1}]}`.
pub fn burst_pools(json: &str) -> Vec<BurstPool> {
    let value = |object: &str, key: &str| {
        let (_, after) = object.split_once(&format!("\"{key}\""))?;
        let value = after.trim_start().strip_prefix(':')?.trim_start();
        let end = value.find([',', '}']).unwrap_or(value.len());
        Some(value[..end].trim().trim_matches('"').to_owned())
    };
    let number = |object: &str, key: &str| value(object, key).and_then(|text| text.parse().ok());
    let pool = |object: &str| {
        Some(BurstPool {
            name: value(object, "id")?,
            total: number(object, "quantity").unwrap_or(0),
            granularity: number(object, "granularity").unwrap_or(1),
        })
    };
    let list = json.split_once('[').map_or("", |(_, list)| list);
    list.split('{').skip(1).filter_map(pool).collect()
}

/// Slurm's name and value for a stage (slurm.h, `BB_STATE_*`).
fn state(stage: BurstStage) -> (&'static str, u16) {
    match stage {
        BurstStage::Waits => ("pending", 0),
        BurstStage::In => ("staging-in", 0x11),
        BurstStage::Staged => ("staged-in", 0x12),
        BurstStage::Before => ("pre-run", 0x18),
        BurstStage::Running => ("running", 0x21),
        BurstStage::Out => ("staging-out", 0x31),
        BurstStage::Teardown => ("teardown", 0x41),
        BurstStage::Over => ("complete", 0x45),
    }
}

/// Returns the job's `BurstBufferState`.
pub(crate) fn shown(job: &Job) -> Option<&'static str> {
    job.burst.as_ref().map(|burst| state(burst.stage).0)
}

impl ViewContext<'_> {
    /// Returns the calls of the job's current stage. `script` and `paths` are file paths.
    pub fn burst_work(&self, id: JobId, turn: u32, script: &str, paths: &str) -> Option<BurstWork> {
        let job = self.cluster.job(id)?;
        let burst = job.burst.as_ref().filter(|burst| burst.turn == turn)?;
        let spec = &job.spec;
        let (uid, gid) = (spec.uid.to_string(), spec.gid.to_string());
        let common = [id.to_string(), script.to_owned()];
        let with = |more: &[&str]| {
            let more = more.iter().map(|word| (*word).to_owned());
            common.iter().cloned().chain(more).collect::<Vec<String>>()
        };
        let own = with(&[&uid, &gid]);
        let call = |function, arguments, seconds: u32| BurstCall {
            function,
            arguments,
            wait: Duration::from_secs(u64::from(seconds)),
        };
        let size = burst.size.to_string();
        let setup = [&id.to_string(), &uid, &gid, &burst.pool, &size, script];
        let setup = setup.map(ToString::to_string).to_vec();
        let rules = self.cluster.settings().burst.clone().unwrap_or_default();
        let (other, stage_in, stage_out) = (rules.other_s, rules.stage_in_s, rules.stage_out_s);
        let hurry = if job.base.is_terminal() { "false" } else { "true" };
        let calls = match burst.stage {
            BurstStage::In => {
                vec![call("slurm_bb_setup", setup, other), call("slurm_bb_data_in", own, stage_in)]
            }
            BurstStage::Before => vec![
                call("slurm_bb_paths", with(&[paths, &uid, &gid]), other),
                call("slurm_bb_pre_run", own, other),
            ],
            BurstStage::Out => vec![
                call("slurm_bb_post_run", own.clone(), other),
                call("slurm_bb_data_out", own, stage_out),
            ],
            BurstStage::Teardown => {
                vec![call("slurm_bb_job_teardown", with(&[hurry, &uid, &gid]), other)]
            }
            BurstStage::Waits | BurstStage::Staged | BurstStage::Running | BurstStage::Over => {
                Vec::new()
            }
        };
        let about = vec![
            format!("job_id={id}"),
            format!("user_name={}", spec.user_name.as_deref().unwrap_or("")),
            format!("account={}", spec.account.as_deref().unwrap_or("")),
            format!("partition={}", job.partition),
        ];
        let text = self.cluster.script_of(spec).unwrap_or_default().into_owned();
        Some(BurstWork { script: text, about, calls })
    }

    /// `scontrol show burstbuffer`.
    pub(crate) fn burst_buffers(&self, caller: Identity, visibility: Visibility<'_>) -> Message {
        let Some(rules) = &self.cluster.settings().burst else {
            return Message::ResponseBurstBufferInfo(BurstBufferInfoMsg { plugins: Vec::new() });
        };
        let pool = |pool: &BurstPool| BurstBufferPool {
            name: Some(pool.name.clone()),
            total_space: pool.total,
            granularity: pool.granularity,
            unfree_space: self.cluster.burst_used(&pool.name),
            used_space: self.cluster.burst_used(&pool.name),
        };
        let mut pools: Vec<BurstBufferPool> = rules.pools.iter().map(pool).collect();
        let first = if pools.is_empty() { None } else { Some(pools.remove(0)) };
        let first = first.as_ref();
        let sees_all = !rules.is_private || caller.is_operator(self.cluster.settings());
        let seen = |job: &&Job| visibility.job(job) && (sees_all || job.spec.uid == caller.uid);
        let list = |names: &[String]| (!names.is_empty()).then(|| names.join(","));
        let info = BurstBufferInfo {
            name: Some("lua".into()),
            allow_users: list(&rules.allow_users),
            create_buffer: None,
            default_pool: first.and_then(|pool| pool.name.clone()),
            deny_users: list(&rules.deny_users),
            destroy_buffer: None,
            flags: 0,
            get_sys_state: None,
            get_sys_status: None,
            granularity: first.map_or(1, |pool| pool.granularity),
            pools,
            poll_interval: 0,
            other_timeout: rules.other_s,
            start_stage_in: None,
            start_stage_out: None,
            stop_stage_in: None,
            stop_stage_out: None,
            stage_in_timeout: rules.stage_in_s,
            stage_out_timeout: rules.stage_out_s,
            total_space: first.map_or(0, |pool| pool.total_space),
            unfree_space: first.map_or(0, |pool| pool.unfree_space),
            used_space: first.map_or(0, |pool| pool.used_space),
            validate_timeout: 5,
            buffers: self.cluster.bursting().filter(seen).filter_map(buffer).collect(),
            users: Vec::new(),
        };
        Message::ResponseBurstBufferInfo(BurstBufferInfoMsg { plugins: vec![info] })
    }
}

fn buffer(job: &Job) -> Option<BurstBuffer> {
    let burst = job.burst.as_ref().filter(|burst| burst.is_held())?;
    Some(BurstBuffer {
        account: job.spec.account.clone(),
        array_job_id: 0,
        array_task_id: NO_VAL,
        create_time: UnixTime(burst.since.secs()),
        job_id: job.id.0,
        name: None,
        partition: Some(job.partition.to_string()),
        pool: Some(burst.pool.clone()),
        qos: job.spec.qos.clone(),
        size: burst.size,
        state: state(burst.stage).1,
        user_id: job.spec.uid,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_are_read_as_sites_write_them() {
        let json = "{\n\"pools\":\n  [ { \"id\":\"a\", \"quantity\":1000, \"granularity\":1024 },\n \
                    { \"id\" : \"b\", \"quantity\":5}]}";
        let pools = burst_pools(json);
        let short = |pool: &BurstPool| (pool.name.clone(), pool.total, pool.granularity);
        let short: Vec<_> = pools.iter().map(short).collect();
        assert_eq!(short, [("a".into(), 1_000, 1_024), ("b".into(), 5, 1)]);
        assert_eq!(burst_pools("nonsense"), Vec::new());
    }
}
