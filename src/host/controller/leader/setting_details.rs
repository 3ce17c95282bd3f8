//! Commits the [`flurm_model::SettingDetails`] of the configuration in force. A reconfiguration carries them,
//! but a new cluster, an import and the store of an earlier release need an entry of their own.

use flurm_model::Operation;
use flurm_rt::{Clock, Env};

use crate::controller::state::Controller;

/// The configuration's serial number at the last comparison in this term.
#[derive(Default)]
pub(super) struct SettingDetailsTask(Option<u64>);

impl SettingDetailsTask {
    pub(super) async fn poll<E: Env>(&mut self, controller: &Controller<E>) {
        let in_force = controller.locked().cluster().settings().files;
        if self.0 == Some(in_force.serial) {
            return;
        }
        let (setup, at) = (controller.setup(), controller.env().clock().wall());
        let files = setup.files();
        let details = flurm_model::SettingDetails::clone(&files.setting_details);
        let differs = *controller.locked().cluster().setting_details() != details;
        let command = Operation::ReplaceSettingDetails { details: Box::new(details) }.at(at);
        // An election changes no setting, so stale files do not count.
        let is_due = differs
            && setup
                .cluster_config(&files)
                .await
                .is_ok_and(|it| it.settings.files.digest == in_force.digest);
        if !is_due || controller.propose(&command).await.is_ok() {
            self.0 = Some(in_force.serial);
        }
    }
}
