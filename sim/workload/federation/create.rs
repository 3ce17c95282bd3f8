//! Creates the federation as sacctmgr does.

use flurm_wire::DbdMessage;
use flurm_wire::dbd::{Cluster, Federation, Fini, Listing};
use serde::Deserialize;

use super::{feature_of, sites};
use crate::spec::SpanRange;
use crate::system::cluster_name;
use crate::workload::audit::stores;
use crate::workload::{ClientContext, Workload};
use crate::world::{MILLI, TaskFuture};

/// slurmdb.h, `FEDERATION_FLAG_NOTSET`.
const FLAGS_NOT_SET: u32 = 1 << 28;

/// An operator who adds all clusters, each with a feature, and a federation of them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CreateFederation {
    /// Delay from the start of the run. The default is about when the controllers register.
    #[serde(default = "at_startup")]
    after: SpanRange,
}

fn at_startup() -> SpanRange {
    SpanRange::secs(0, 1)
}

fn listing<T>(records: Vec<T>) -> Listing<T> {
    Listing { records: records.into(), return_code: 0 }
}

/// One transaction. Members get ascending IDs, so a cluster's ID is its site plus one.
fn requests() -> [DbdMessage; 3] {
    let named = |site| Cluster { name: Some(cluster_name(site)), ..Cluster::default() };
    let featured = |site| Cluster { fed_feature_list: Some(vec![feature_of(site)]), ..named(site) };
    let federation = Federation {
        present: (),
        name: Some("fed".into()),
        flags: FLAGS_NOT_SET,
        cluster_list: Some((0..sites()).map(named).collect()),
    };
    [
        DbdMessage::DbdAddClusters(listing((0..sites()).map(featured).collect())),
        DbdMessage::DbdAddFederations(listing(vec![federation])),
        DbdMessage::DbdFini(Fini { close_conn: 0, commit: 1 }),
    ]
}

impl Workload for CreateFederation {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_several_clusters(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let after = self.after;
        Box::pin(async move {
            ctx.pause(after).await;
            let store = *stores().first().expect("the scenario has accounting");
            let requests = requests();
            loop {
                let replies = ctx.api.accounting(store, &requests).await;
                if matches!(&replies[..], [_, _, DbdMessage::PersistRc(last)] if last.rc == 0) {
                    return;
                }
                ctx.api.nap(200 * MILLI).await;
            }
        })
    }
}
