//! The PMIx server process. It runs as the user beside the tasks, so the library can neither crash
//! the step daemon nor use its privileges.
//!
//! It reads a [`PmixJob`], replies with each local task's environment, then reads `Order`s and
//! writes [`PmixEvent`]s. Messages are length-prefixed.

use std::sync::Arc;

use flurm_base::codec;
use flurm_rt::{AsyncRuntime, PmixEvent, PmixJob, PmixServer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::error::MpiError;

/// Maximum message size in bytes; enough for a fence of all nodes.
pub(super) const MESSAGE_BYTES_MAX: usize = flurm_node::pmix::FENCE_BYTES_MAX + (1 << 20);

/// Environment entries of each local task, or the startup error.
pub(crate) type Ready = Result<Vec<Vec<String>>, String>;

/// A request from the step daemon to the server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Complete a pending fence or fetch.
    Answer {
        /// The server's request ID.
        ticket: u64,
        /// The result; `None` on failure.
        #[serde(with = "flurm_base::codec::optional_bytes")]
        data: Option<Vec<u8>>,
    },
    /// Look up a local task's data.
    Find {
        /// The step daemon's request ID.
        ticket: u64,
        /// The task's rank.
        rank: u32,
    },
}

/// Serves one step until its step daemon exits.
///
/// # Errors
/// Communication with the step daemon failed.
pub async fn serve<R: AsyncRuntime, S: PmixServer>(
    mut orders: impl AsyncRead + Unpin + Send + 'static,
    mut events: impl AsyncWrite + Unpin + Send,
) -> Result<(), MpiError> {
    let job: PmixJob = read(&mut orders).await?;
    let ranks = job.nodes.get(job.node_id as usize).map(|(_, ranks)| ranks.clone());
    let started = S::start(&job).and_then(|server| {
        let ranks = ranks.unwrap_or_default();
        let variables: Result<_, _> = ranks.iter().map(|rank| server.environment(*rank)).collect();
        variables.map(|variables| (server, variables))
    });
    let (server, ready): (_, Ready) = match started {
        Ok((server, variables)) => (Some(server), Ok(variables)),
        Err(error) => (None, Err(error.to_string())),
    };
    write(&mut events, &ready).await?;
    let Some(server) = server.map(Arc::new) else { return Ok(()) };
    let handler = server.clone();
    drop(R::spawn(async move {
        while let Ok(order) = read(&mut orders).await {
            match order {
                Order::Answer { ticket, data } => handler.answer(ticket, data),
                Order::Find { ticket, rank } => handler.find(ticket, rank),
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
/// The read failed, or the message is too large or invalid.
pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<T, MpiError> {
    let length = stream.read_u32().await?;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > MESSAGE_BYTES_MAX {
        return Err(MpiError::MessageTooLarge(length));
    }
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await?;
    codec::decode(&bytes).map_err(MpiError::Undecodable)
}

/// Writes a message.
///
/// # Errors
/// The write failed.
pub(crate) async fn write<T: Serialize + Sync>(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &T,
) -> Result<(), MpiError> {
    let bytes = codec::encode(message);
    let length = u32::try_from(bytes.len())?;
    stream.write_u32(length).await?;
    stream.write_all(&bytes).await?;
    Ok(stream.flush().await?)
}
