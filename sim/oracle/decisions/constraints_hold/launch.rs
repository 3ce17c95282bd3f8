//! Checks the preconditions of a batch launch, and the exact inputs of its script.

use super::super::same;
use super::{Start, text};
use crate::world::evidence::Script;
use crate::world::programs::SITE_PROGRAM;

/// `--gres-flags=enforce-binding` (slurm.h, `GRES_ENFORCE_BIND`).
const ENFORCE_BINDING: u64 = 1 << 4;

impl Start<'_, '_> {
    pub(super) fn check_launch(&self) -> Result<(), String> {
        let (desc, job) = (self.desc, &self.model.jobs[&self.change.job]);
        let run = job.runs().find(|run| run.start().index == self.change.index);
        let Some(script) = run.and_then(|run| self.model.script(&run)) else { return Ok(()) };
        same("its user", script.process.uid, desc.user_id)?;
        for (name, value) in desc.environment.iter().filter_map(|entry| entry.split_once('=')) {
            if !name.starts_with("SLURM") {
                same(name, script.variable(name), Some(value))?;
            }
        }
        let arguments = desc.argv.iter().skip(1).map(|it| it.as_str());
        same(
            "its arguments",
            script.arguments.iter().map(String::as_str).collect(),
            arguments.collect::<Vec<_>>(),
        )?;
        if self.keeps("work_dir") {
            same("its directory", script.work_dir.as_str(), text(&desc.work_dir))?;
        }
        self.check_prologs(script).and_then(|()| self.check_binding(script))
    }

    /// Each prolog has succeeded since the job's start.
    fn check_prologs(&self, script: &Script) -> Result<(), String> {
        let (model, change) = (self.model, self.change);
        for (key, context) in [("Prolog", "prolog_slurmd"), ("PrologSlurmctld", "prolog_slurmctld")]
        {
            let has_run = model.evidence.programs.iter().any(|it| {
                (it.context.as_str(), it.job, it.has_failed) == (context, change.job, false)
                    && (key != "Prolog" || it.machine == script.process.machine)
                    && change.commit.at <= it.started
                    && it.ended <= script.started
            });
            let is_due = model.site.options.text(key).contains(SITE_PROGRAM)
                && script.started < model.edited_at();
            ensure!(has_run || !is_due, "its script starts before {key} has succeeded");
        }
        Ok(())
    }

    /// With enforced binding, the script runs only on cores that gres.conf gives its devices.
    fn check_binding(&self, script: &Script) -> Result<(), String> {
        let (site, desc) = (self.model.site, self.desc);
        let Some(host) = site.nodes.first() else { return Ok(()) };
        let share = self.change.after.shares.iter().min_by_key(|it| it.node);
        // Slurm binds by socket, so the sockets must be those of gres.conf.
        let has_sockets = host.layout() == Some((2, 1));
        let is_partial = has_sockets && share.is_some_and(|it| it.cpus < host.size[0]);
        let is_enforced = desc.bitflags & ENFORCE_BINDING != 0 && self.updated.is_empty();
        let devices = script.variable("SLURM_JOB_GPUS").unwrap_or_default().split(',');
        let local: Option<Vec<_>> =
            devices.map(|it| site.gpu_cores.get(it.parse::<usize>().ok()?)).collect();
        let Some(local) = local.filter(|_| is_enforced && is_partial) else { return Ok(()) };

        let is_local = |cpu| local.iter().any(|cores| cores.contains(&(cpu as u64)));
        let bound = &script.process.bound;
        ensure!(bound.iter().all(is_local), "it runs on CPUs {bound:?}, far from its GPUs");
        Ok(())
    }
}
