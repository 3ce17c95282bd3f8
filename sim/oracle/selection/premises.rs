//! The conditions under which the properties of the oracles are promised. They depend on the
//! configuration, the faults and the requests of a run, never on how the product responded.

use flurm_wire::Message;

use crate::fault::Act;
use crate::reference::Coverage;
use crate::workload::{DRAWN_OPTIONS, RECOVERED, RENAMED, URGENT};
use crate::world::history::{Effect, History, Order};
use crate::world::{Nanos, SECOND};

pub(super) struct Run<'h> {
    history: &'h History,
}

impl<'h> Run<'h> {
    pub(super) fn of(history: &'h History) -> Self {
        Self { history }
    }

    fn has(&self, is_it: impl Fn(&Effect) -> bool) -> bool {
        self.history.effects().iter().any(|(_, effect)| is_it(effect))
    }

    fn declares(&self, name: &str) -> bool {
        self.has(|effect| matches!(effect, Effect::Observed { what, .. } if what == name))
    }

    fn sends(&self, is_it: impl Fn(&Message) -> bool) -> bool {
        self.history.evidence.exchanges.iter().any(|exchange| is_it(&exchange.request))
    }

    fn sets(&self, key: &str) -> bool {
        !self.history.evidence.site.options.text(key).is_empty()
    }

    /// A resumed job takes its CPUs back, and an operator may be wrong that a node is dead.
    fn may_overcommit(&self) -> bool {
        self.has(|effect| matches!(effect, Effect::Ordering(Order::SuspendJob(_) | Order::Down(_))))
    }

    /// Whether only cancellations, requeues and time limits can end a script.
    fn spares_jobs(&self) -> bool {
        let evidence = &self.history.evidence;
        let is_of_controllers = |act: &Act| {
            matches!(
                act,
                Act::Controller { .. } | Act::AtPoint(_) | Act::Store(_) | Act::Rot { .. }
            )
        };
        evidence.site.coverage >= Coverage::Jobs
            && evidence.faults.iter().all(|fault| is_of_controllers(&fault.act))
            && evidence.outages.iter().all(|(_, it)| !self.history.machines.contains_key(it))
            && self.history.left_broken.is_empty()
            && !self.sets("PreemptType")
            && self.has_only_plain_jobs()
    }

    /// Whether jobs differ only in what [`Effect::Wanted`] says, and nodes do not change.
    fn has_only_plain_jobs(&self) -> bool {
        let is_special = |message: &Message| match message {
            Message::RequestSubmitBatchJob(it) => {
                let options = [
                    &it.dependency,
                    &it.features,
                    &it.licenses,
                    &it.tres_per_node,
                    &it.req_nodes,
                    &it.array_inx,
                    &it.account,
                    &it.burst_buffer,
                ];
                options.iter().any(|it| it.is_some())
                    || it.min_nodes > 1
                    || it.shared == 0
                    || it.environment.iter().any(|it| it.starts_with("SLURM_"))
            }
            Message::RequestSubmitBatchHetJob(_)
            | Message::RequestResourceAllocation(_)
            | Message::RequestCreateReservation(_)
            | Message::RequestUpdateCrontab(_)
            | Message::RequestUpdateNode(_)
            | Message::RequestUpdateJob(_)
            | Message::RequestReconfigure => true,
            _ => false,
        };
        self.history.evidence.has_commits
            && !self.declares(DRAWN_OPTIONS)
            && self.history.evidence.altered_at.is_none()
            && !self.sends(is_special)
    }

    pub(super) fn meets_premise_of(&self, oracle: &str) -> bool {
        let (evidence, is_federation) = (&self.history.evidence, !self.history.sites.is_empty());
        let site = &evidence.site;
        let is_faultless = evidence.faults.is_empty()
            && evidence.outages.is_empty()
            && self.history.left_broken.is_empty();
        // As in Slurm, cores overlap if slurm.conf claims threads that the machine lacks.
        let has_false_threads = site
            .nodes
            .iter()
            .any(|it| it.options.number("ThreadsPerCore") > Some(1) && it.layout().is_none());
        match oracle {
            "federated_jobs_run_once" | "cancellations_take_effect" | "origins_learn_the_end" => {
                is_federation
            }
            "local_work_continues" => is_federation && is_faultless,
            // A federated job has a record in several clusters, and a recovery loses commits.
            "job_exists_once" => !is_federation && !self.declares(RENAMED),
            "no_double_launch"
            | "no_process_after_job_end"
            | "holds_are_kept"
            | "exit_code_is_reported" => !is_federation,
            "attempts_are_recorded" | "rollups_add_up"
                if ["nojobs", "nosteps"]
                    .iter()
                    .any(|it| site.options.has("AccountingStorageEnforce", it)) =>
            {
                false
            }
            "reads_never_go_back" | "cancel_is_final" | "attempts_are_recorded" => {
                !is_federation && !self.declares(RECOVERED)
            }
            "within_capacity" => !site.shares_cpus() && !self.may_overcommit(),
            "cores_are_exclusive" => {
                site.options.has("TaskPlugin", "task/affinity")
                    && !has_false_threads
                    && !site.shares_cpus()
                    && !self.may_overcommit()
            }
            "devices_are_exclusive" => !site.options.has("SelectType", "select/linear"),
            "turns_are_taken" => site.options.has("PreemptMode", "GANG") && !self.may_overcommit(),
            "nothing_is_disturbed" | "healthy_nodes_are_spared" | "requeues_back_off" => {
                self.spares_jobs()
            }
            // Requests wait during a takeover, which fails in a light world.
            "others_are_served" => {
                is_faultless
                    && !is_federation
                    && evidence.exchanges.iter().all(|it| it.request != Message::RequestTakeover)
            }
            // The order must reach the nodes within the oracle's grace period.
            "suspended_jobs_rest" => {
                self.history.left_broken.is_empty()
                    && evidence.faults.iter().map(|it| it.lasts).sum::<Nanos>() < 20 * SECOND
            }
            "only_idle_nodes_power_down" => !evidence.fences_by_power_down,
            // A job also times out at the end of a reservation that has attracted it.
            "time_limits_hold" => {
                !self.has(|it| matches!(it, Effect::Ordering(Order::Attract | Order::Book { .. })))
            }
            "queue_is_fair" => {
                let has_weights = ["Fairshare", "JobSize", "TRES"]
                    .iter()
                    .any(|it| self.sets(&format!("PriorityWeight{it}")));
                site.coverage == Coverage::Queue && !has_weights && self.spares_jobs()
            }
            "preemption_honours_grace_time" => self.declares(URGENT) || !self.sets("PreemptType"),
            _ => true,
        }
    }
}
