//! Streams a backup while the controller keeps serving.

use std::time::Duration;

use flurm_dbd::SCHEMA;
use flurm_model::{SnapshotEncoder, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env, Net, Snapshot};

use super::error::AdminError;
use crate::admin::backup::{Encoder, Header, Record};
use crate::admin::{self, json};
use crate::controller::accounting::copy;
use crate::controller::quorum;
use crate::controller::replica::finality::StateRead;
use crate::controller::state::Controller;
use crate::net::frame_io::write_frame;

/// How long this replica may take to catch up, and the client to take one record.
const WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A frozen state, and accounting tables that its outbox continues.
struct Frozen {
    header: Header,
    state: SnapshotEncoder,
    tables: Option<Box<dyn Snapshot>>,
}

pub(super) async fn send<E: Env>(controller: &Controller<E>, stream: &mut <E::Net as Net>::Stream) {
    let frozen = E::Rt::timeout(WAIT_MAX, freeze(controller)).await;
    let frozen = frozen.unwrap_or_else(|_| Err(AdminError::BackupTimeout));
    let reply =
        frozen.as_ref().map_err(ToString::to_string).and_then(|frozen| json(&frozen.header));
    let (true, Ok(frozen)) = (admin::send_reply::<E>(stream, &reply).await, frozen) else { return };
    match write::<E>(stream, frozen).await {
        Ok(()) => tracing::info!("sent a backup"),
        Err(text) => tracing::error!("could not send a backup: {text}"),
    }
}

/// Freezes a state that includes everything acknowledged so far.
async fn freeze<E: Env>(controller: &Controller<E>) -> Result<Frozen, AdminError> {
    let index = quorum::confirm(controller).await.ok_or(AdminError::NoQuorum)?;
    let mut watch = controller.raft().watch();
    watch.until(|status| Some(index) <= status.applied).await.ok_or(AdminError::NoQuorum)?;
    loop {
        let fault = controller.accounting().fault();
        let mut refusal = fault.map(AdminError::StoreFault);
        if let Some(text) = refusal.take_if(|_| controller.accounting().stands_aside()) {
            return Err(text);
        }
        // The store first: it never gets ahead of the outbox, but the outbox may be trimmed past it.
        let store = copy::freeze(controller).await?;
        {
            let read = StateRead::begin(controller);
            let cluster = &controller.cluster();
            let is_embedded = cluster.settings().recording.storage == Storage::Embedded;
            let tables =
                store.filter(|(_, cursor)| is_embedded && copy::continues(cluster, *cursor));
            if tables.is_some() == is_embedded && read.is_final(controller).await {
                let header = Header {
                    cluster: cluster.settings().cluster_name.clone(),
                    taken: controller.env().clock().wall(),
                    jobs: cluster.jobs_count() as u64,
                    accounting_schema: is_embedded.then_some(SCHEMA.version() as u64),
                };
                let tables = tables.map(|(tables, _)| tables);
                return Ok(Frozen { header, state: SnapshotEncoder::new(cluster), tables });
            }
        }
        refusal.map_or(Ok(()), Err)?;
        E::Rt::sleep(RETRY_PAUSE).await;
    }
}

async fn write<E: Env>(
    stream: &mut <E::Net as Net>::Stream,
    frozen: Frozen,
) -> Result<(), AdminError> {
    let mut encoder = Encoder::default();
    put::<E>(stream, &mut encoder, Record::Header(frozen.header)).await?;
    let mut state = frozen.state;
    loop {
        let encoded = E::Rt::spawn_blocking(move || state.next().map(|chunk| (chunk, state))).await;
        let Some((chunk, rest)) = encoded? else { break };
        state = rest;
        put::<E>(stream, &mut encoder, Record::State(chunk)).await?;
    }
    if let Some(snapshot) = frozen.tables {
        for &table in SCHEMA.tables {
            let mut after = None;
            loop {
                let rows = snapshot.read(move |tx| copy::part(tx, table, after)).await?;
                let Some(last) = rows.last().cloned() else { break };
                after = Some(last);
                let record = Record::Rows { table: table.name.to_owned(), rows };
                put::<E>(stream, &mut encoder, record).await?;
            }
        }
    }
    put::<E>(stream, &mut encoder, Record::End).await
}

async fn put<E: Env>(
    stream: &mut <E::Net as Net>::Stream,
    encoder: &mut Encoder,
    record: Record,
) -> Result<(), AdminError> {
    let bytes = encoder.encode(&record)?;
    Ok(write_frame::<E, _>(stream, &bytes, WAIT_MAX).await?)
}
