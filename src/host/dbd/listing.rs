//! Streams the reply to a job query with bounded memory.
//!
//! A reply begins with its length, so its pages are buffered, compressed. Those that outgrow the
//! buffer are read twice from one snapshot: first to measure them, then to send them.

use flurm_base::Span;
use flurm_dbd::Refusal;
use flurm_dbd::history::JobQuery;
use flurm_rt::{Clock, Env, Net};
use flurm_store::StoreError;
use flurm_wire::dbd::{JobCond, qualify_default_output};
use flurm_wire::frame::REPLY_BYTES_MAX;
use flurm_wire::{Errno, Release, Wire, Writer, names};
use tokio::io::AsyncWriteExt;

use super::Backend;
use super::error::ExchangeError;
use super::server::Server;
use super::session::{REPLY_MAX, Request};
use super::store::View;
use crate::net::frame_io::write_frame;

/// The compressed size of the part of a listing that is kept from the first pass.
const BUFFER_BYTES_MAX: usize = 24 << 20;
/// Pages are sent together up to this size.
const WRITE_BYTES: usize = 1 << 20;
/// Concurrent listings of one user. Each holds one of the database's few snapshots.
const USER_LISTINGS_MAX: usize = 2;
/// How long one listing may take to send, however slowly its client reads.
const SEND_MAX: Span = Span::secs(900);
/// The type, the record count and the return code.
const ENVELOPE_BYTES: usize = 2 + 4 + 4;

/// The encoded records of one page.
struct Page {
    count: usize,
    bytes: Vec<u8>,
    /// The query for the following pages.
    rest: JobQuery,
}

async fn next_page(
    view: &View,
    mut query: JobQuery,
    release: Release,
) -> Result<Option<Page>, StoreError> {
    view.read(move |catalog, tx| {
        let Some(mut jobs) = query.next_page(catalog, tx)? else { return Ok(None) };
        let mut writer = Writer::new(release);
        for job in &mut jobs {
            qualify_default_output(&mut job.std_out, job.work_dir.as_deref(), release);
            job.encode(&mut writer);
        }
        Ok(Some(Page { count: jobs.len(), bytes: writer.into_bytes(), rest: query }))
    })
    .await
}

/// Sends the jobs that match `cond`. After an error nothing has been sent. A failure in the middle
/// of the reply closes the stream instead.
pub(super) async fn send<E: Env>(
    server: &Server,
    backend: &impl Backend<E>,
    request: Request,
    cond: JobCond,
    stream: &mut <E::Net as Net>::Stream,
) -> Result<(), Refusal> {
    let (release, store) = (request.caller.release(), backend.store().await?);
    let _permit = server.listings.wait::<E>(request.caller.uid, USER_LISTINGS_MAX).await;
    let view = store.view().await?;
    let mut query = view
        .read(move |catalog, _| Ok(JobQuery::new(&request.context(), catalog, &cond)))
        .await??;
    let (mut head, mut buffered, mut overflow) = (Vec::new(), 0, None);
    let (mut count, mut length) = (0, ENVELOPE_BYTES);
    while let Some(page) = next_page(&view, query, release).await? {
        (count, length) = (count + page.count, length + page.bytes.len());
        if length > REPLY_BYTES_MAX as usize {
            let text =
                "the result exceeds 1 GiB, which is the most that clients accept; narrow the query";
            return Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, text));
        }
        if <E::Net as Net>::hung_up(stream) {
            return Ok(());
        }
        if overflow.is_none() {
            let mut compressed = lz4_flex::block::compress_prepend_size(&page.bytes);
            compressed.shrink_to_fit();
            buffered += compressed.len();
            head.push(compressed);
            overflow = (buffered > BUFFER_BYTES_MAX).then(|| page.rest.clone());
        }
        query = page.rest;
    }
    let (length, count) = ((length as u32).to_be_bytes(), (count as u32).to_be_bytes());
    let first = [&length[..], &names::DBD_GOT_JOBS.to_be_bytes(), &count].concat();
    // A short listing releases its snapshot before it is sent, so a slow client cannot hold it.
    let rest = overflow.map(|query| (view, query));
    if let Err(text) = stream_pages(backend.env(), stream, (first, head), rest, release).await {
        tracing::info!("could not send a job listing: {text}");
        // The client sees a truncated reply whether or not this succeeds.
        let _ = stream.shutdown().await;
    }
    Ok(())
}

/// Sends `bytes`, the compressed pages `head`, the pages of `rest`, and the return code.
async fn stream_pages<E: Env>(
    env: &E,
    stream: &mut <E::Net as Net>::Stream,
    (mut bytes, head): (Vec<u8>, Vec<Vec<u8>>),
    mut rest: Option<(View, JobQuery)>,
    release: Release,
) -> Result<(), ExchangeError> {
    let (deadline, mut head) = (env.clock().monotonic() + SEND_MAX, head.into_iter());
    loop {
        if let Some(compressed) = head.next() {
            let page = lz4_flex::block::decompress_size_prepended(&compressed);
            bytes.extend(page.expect("this function's caller compressed it"));
        } else if let Some((view, query)) = rest.take()
            && let Some(page) = next_page(&view, query, release).await?
        {
            bytes.extend(page.bytes);
            rest = Some((view, page.rest));
        } else {
            break;
        }
        if bytes.len() >= WRITE_BYTES {
            write_frame::<E, _>(stream, &std::mem::take(&mut bytes), REPLY_MAX).await?;
            if env.clock().monotonic() > deadline {
                return Err(ExchangeError::SlowClient);
            }
        }
    }
    bytes.extend(0_u32.to_be_bytes());
    Ok(write_frame::<E, _>(stream, &bytes, REPLY_MAX).await?)
}
