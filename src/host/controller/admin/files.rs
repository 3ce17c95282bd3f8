//! A controller's report on its configuration files, and the leader's comparison with the others'.

use flurm_rt::Env;

use super::status;
use crate::admin::drift::{self, FilesReport, Reference, Sender, Survey};
use crate::admin::{self, Endpoint};
use crate::controller::state::Controller;

pub(super) async fn report<E: Env>(controller: &Controller<E>) -> FilesReport {
    let mut report = drift::of_daemon(controller.setup(), None).await;
    let in_force = controller.locked().cluster().settings().files.digest;
    // An import, and the state of an older format, have no digest.
    report.digest_in_force = Some(in_force).filter(|digest| *digest != 0);
    report.build = controller.executable().running().clone();
    report
}

/// Returns a warning for each group of daemons whose files differ from those of this leader.
pub(crate) async fn compare_with_leader<E: Env>(controller: &Controller<E>) -> Vec<String> {
    let setup = controller.setup();
    let name = controller.name_of(controller.raft().status().id);
    let mut others: Vec<Endpoint> = admin::controllers(&setup.conf(), Some(&setup.flurm()));
    others.retain(|endpoint| endpoint.name != name);
    let (mut survey, sender) = (Survey::led_by(&name), Sender::Daemon(setup));
    survey.controllers.push((name, report(controller).await));
    survey.add_controllers(&sender, &others).await;
    let listed = status::daemons(controller, setup.slurm_uid()).unwrap_or_default();
    survey.add_nodes(&sender, &listed.daemons.nodes, drift::ROUND_MAX).await;
    survey.warnings(Reference::LeaderFiles)
}
