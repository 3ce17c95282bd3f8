//! Runs the programs of helpers.conf, which report and change this node's features.

use flurm_base::slurm::node_state;
use flurm_conf::{FeatureHelper, HelpersConf};
use flurm_rt::Env;
use flurm_wire::Message;
use flurm_wire::records::{NodeRegistration, UpdateNode};

use crate::node::register;
use crate::node::state::NodeDaemon;
use crate::site_program::{self, ProgramError, SiteProgram};

/// Runs a helper with `arguments`, and returns its output.
async fn run<E: Env>(
    daemon: &NodeDaemon<E>,
    (conf, helper): (&HelpersConf, &FeatureHelper),
    arguments: Vec<String>,
) -> Result<String, ProgramError> {
    let (node, kind) = (&daemon.conf().name, if arguments.is_empty() { "get" } else { "set" });
    let program = SiteProgram {
        container: format!("{}_{node}_{kind}_features", daemon.setup().cluster_realm()),
        command: helper.program.clone(),
        arguments,
        environment: vec![format!("SLURMD_NODENAME={node}")],
        limit: conf.exec_time.duration(),
    };
    site_program::output(daemon.env(), program).await
}

/// Adds the available and the active features to a registration. Those in `activated` count as
/// active if the helpers print none.
pub(super) async fn report<E: Env>(
    daemon: &NodeDaemon<E>,
    registration: &mut NodeRegistration,
    activated: Option<&str>,
) {
    let Some(conf) = daemon.setup().files().helpers.clone() else { return };
    let (own, mut active) = (conf.of_node(&daemon.conf().name), Vec::new());
    for (at, helper) in own.iter().enumerate() {
        if own[..at].iter().any(|earlier| earlier.program == helper.program) {
            continue;
        }
        match run(daemon, (&conf, helper), Vec::new()).await {
            Ok(output) => active.extend(output.lines().map(str::to_owned)),
            Err(error) => tracing::error!("could not query the node's features: {error}"),
        }
    }
    let names = Vec::from_iter(own.iter().map(|helper| helper.feature.as_str()));
    active.retain(|name| names.contains(&name.as_str()));
    registration.features_avail = (!names.is_empty()).then(|| names.join(","));
    registration.features_active =
        (!active.is_empty()).then(|| active.join(",")).or(activated.map(str::to_owned));
}

/// Activates the features in the list `names`, and returns whether the node must reboot for them.
pub(super) async fn activate<E: Env>(daemon: &NodeDaemon<E>, names: &str) -> bool {
    let conf = daemon.setup().files().helpers.clone().unwrap_or_default();
    let (own, mut reboots) = (conf.of_node(&daemon.conf().name), false);
    for name in names.split(',') {
        reboots |= conf.rules.changeable.get(name) != Some(&true);
        let Some(helper) = own.iter().find(|helper| helper.feature == name) else { continue };
        if let Err(error) = run(daemon, (&conf, helper), vec![name.to_owned()]).await {
            tracing::error!("could not activate the feature {name}: {error}");
            set_down(daemon, format!("Failed to set node feature(s): '{names}'")).await;
            return false;
        }
    }
    if !reboots {
        register::until_accepted(daemon, Some(names)).await;
    }
    reboots
}

/// Also drains the node, which `ReturnToService=2` would otherwise give the same job again.
async fn set_down<E: Env>(daemon: &NodeDaemon<E>, reason: String) {
    for node_state in [node_state::DRAIN, node_state::DOWN] {
        let update = UpdateNode {
            node_names: Some(daemon.conf().name.clone()),
            node_state,
            reason: Some(reason.clone()),
            ..UpdateNode::default()
        };
        let request = Message::RequestUpdateNode(update.into());
        if let Err(error) = daemon.setup().controllers().call(&request).await {
            tracing::error!("could not take this node out of service: {error}");
        }
    }
    register::until_accepted(daemon, None).await;
}
