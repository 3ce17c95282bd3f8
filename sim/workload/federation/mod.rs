//! Workloads for worlds of several clusters.

mod create;
mod submit;

use flurm_wire::Message;

pub(super) use self::create::CreateFederation;
pub(super) use self::submit::SubmitFederated;
pub(crate) use self::submit::{LOCAL_WORK, VIABLE_SITES};
use super::{ClientContext, Response};
use crate::world::history::{Effect, SeenJob};
use crate::world::{self, MILLI};

/// The number of clusters in this world.
pub(super) fn sites() -> usize {
    crate::cluster::current().map_or(1, |cluster| cluster.sites())
}

/// The feature that only this cluster has.
fn feature_of(site: usize) -> String {
    format!("f{}", site + 1)
}

impl ClientContext {
    /// Waits until `scontrol show federation` succeeds on every cluster. An earlier job would be
    /// local, and its ID would not be unique in the world.
    async fn wait_for_federation(&mut self) {
        for site in 0..sites() {
            self.api.select_site(site);
            loop {
                match self.api.request(&Message::RequestFedInfo).await {
                    Some(Message::ResponseFedInfo(federation)) if federation.is_some() => break,
                    _ => self.api.nap(200 * MILLI).await,
                }
            }
        }
    }

    /// Lists and records each cluster's queue. Returns all their jobs if every cluster answers.
    pub(super) async fn list_sites(&mut self) -> Response<Vec<SeenJob>> {
        let (mut all, mut is_complete) = (Vec::new(), true);
        for site in 0..sites() {
            self.api.select_site(site);
            let requested = world::with(|w| w.now());
            match self.api.list().await {
                Response::Answer(jobs) => {
                    all.extend_from_slice(&jobs);
                    self.tell(Effect::SiteListed { site, asked: requested, jobs });
                }
                Response::Refused(_) | Response::Nothing => is_complete = false,
            }
        }
        if is_complete { Response::Answer(all) } else { Response::Nothing }
    }
}
