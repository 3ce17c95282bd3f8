//! Logs the store's faults, and transfers leadership to a controller with a healthy store.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, WatchReceiver};

use super::healthy_peers;
use crate::controller::handover;
use crate::controller::leader::fitness;
use crate::controller::state::Controller;
use crate::task::detach;

const TICK: Duration = Duration::from_secs(1);
/// Ticks between attempts to transfer leadership, each of which holds requests briefly.
const TRANSFER_TICKS: u32 = 5;

/// Never returns.
pub(super) async fn run<E: Env>(controller: &Controller<E>) {
    let accounting = controller.accounting();
    let (mut logged, mut transfer_delay) = (None, 0_u32);
    loop {
        E::Rt::sleep(TICK).await;
        let has_cursor = accounting.progress.borrow_watched().cursor.is_some();
        accounting.symptoms.tick(has_cursor);
        transfer_delay = transfer_delay.saturating_sub(1);
        let Some(fault) = accounting.fault() else {
            (accounting.lock().has_healthy_peer, logged) = (false, None);
            continue;
        };
        let peers: Vec<u64> = healthy_peers(controller).await.iter().map(|(id, _)| *id).collect();
        let has_peer = !peers.is_empty();
        accounting.lock().has_healthy_peer = has_peer;
        let state = (std::mem::discriminant(&fault), has_peer);
        if logged.replace(state) != Some(state) {
            let action = if has_peer { "stepping aside" } else { "no peer has a healthy one" };
            tracing::error!("the accounting store {fault}; {action}");
        }
        if has_peer && transfer_delay == 0 && controller.leading().is_some() {
            transfer_delay = TRANSFER_TICKS;
            // This loop may be cancelled, and a transfer must not be.
            detach::<E>(transfer(controller.clone(), peers));
        }
    }
}

async fn transfer<E: Env>(controller: Controller<E>, peers: Vec<u64>) {
    // A successor that cannot reach the nodes would hand leadership back.
    let peers = fitness::select(&controller, peers).await;
    if peers.is_empty() || !controller.accounting().stands_aside() {
        return;
    }
    match handover::step_down(&controller, |id| peers.contains(&id)).await {
        Ok(()) => flurm_base::sometimes!("a leader with a sick store handed over"),
        Err(text) => tracing::warn!("could not transfer leadership: {text}"),
    }
}
