//! The process that holds the PMIx library for a step daemon, so that neither the library's crash nor
//! its privileges are the daemon's: it runs as the user, among the tasks.
//!
//! It reads a [`PmixJob`], answers with what each task of the node must find in its environment, and
//! from there on reads [`Order`]s and writes [`PmixEvent`]s. Each stands behind its length.

use std::sync::Arc;

use flurm_base::codec;
use flurm_rt::{AsyncRuntime, PmixEvent, PmixJob, PmixServer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Longest message between the two, bytes: what a fence of all nodes carries.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// What each task of the node must find in its environment; or why the library does not serve.
pub(crate) type Ready = Result<Vec<Vec<String>>, String>;

/// What a step daemon wants of the library.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Take what you wait for.
    Answer {
        /// Your number for that.
        ticket: u64,
        /// It; `None` is a failure.
        data: Option<Vec<u8>>,
    },
    /// Say what a task of this node has put.
    Find {
        /// The daemon's number for that.
        ticket: u64,
        /// The task.
        rank: u32,
    },
}

/// Serves one step until its daemon has gone.
///
/// # Errors
/// Why it cannot, in words.
pub async fn serve<R: AsyncRuntime, S: PmixServer>(
    mut orders: impl AsyncRead + Unpin + Send + 'static,
    mut events: impl AsyncWrite + Unpin + Send,
) -> Result<(), String> {
    let job: PmixJob = read(&mut orders).await?;
    let ranks = job.nodes.get(job.node_id as usize).map(|(_, ranks)| ranks.clone());
    let started = S::start(&job).and_then(|server| {
        let ranks = ranks.unwrap_or_default();
        let variables: Ready = ranks.iter().map(|rank| server.environment(*rank)).collect();
        variables.map(|variables| (server, variables))
    });
    let (server, ready): (_, Ready) = match started {
        Ok((server, variables)) => (Some(server), Ok(variables)),
        Err(text) => (None, Err(text)),
    };
    write(&mut events, &ready).await?;
    let Some(server) = server.map(Arc::new) else { return Ok(()) };
    let obeying = server.clone();
    drop(R::spawn(async move {
        while let Ok(order) = read(&mut orders).await {
            match order {
                Order::Answer { ticket, data } => obeying.answer(ticket, data),
                Order::Find { ticket, rank } => obeying.find(ticket, rank),
            }
        }
    }));
    loop {
        let event: PmixEvent = server.event().await;
        write(&mut events, &event).await?;
    }
}

/// Reads a message.
///
/// # Errors
/// When there is none, in words.
pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<T, String> {
    let length = stream.read_u32().await.map_err(|error| error.to_string())?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > MESSAGE_BYTES_MAX {
        return Err(format!("{length} bytes are announced, where {MESSAGE_BYTES_MAX} are allowed"));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.map_err(|error| error.to_string())?;
    codec::decode(&bytes)
}

/// Writes a message.
///
/// # Errors
/// When nobody takes it, in words.
pub(crate) async fn write<T: Serialize + Sync>(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &T,
) -> Result<(), String> {
    let bytes = codec::encode(message);
    let length = u32::try_from(bytes.len()).map_err(|error| error.to_string())?;
    stream.write_u32(length).await.map_err(|error| error.to_string())?;
    stream.write_all(&bytes).await.map_err(|error| error.to_string())?;
    stream.flush().await.map_err(|error| error.to_string())
}
