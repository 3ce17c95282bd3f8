//! Writes the chunks of a snapshot to disk as they arrive on a connection.

use flurm_rt::Env;

use super::error::TransferError;
use crate::config::Config;
use crate::storage::snapshot_file::{self, Draft, FileOf};
use crate::storage::stored::{StoredSnapshotMeta, StoredVote};

/// What all chunks of one transfer have in common.
#[derive(PartialEq)]
pub(crate) struct Transfer {
    pub(crate) vote: StoredVote,
    pub(crate) meta: StoredSnapshotMeta,
    /// Size of the data, in bytes.
    pub(crate) len: u64,
}

/// The unfinished transfer of a connection.
pub(crate) struct Incoming<E: Env> {
    env: E,
    current: Option<(Transfer, Draft<FileOf<E>>)>,
}

impl<E: Env> Incoming<E> {
    pub(crate) fn new(env: E) -> Self {
        Self { env, current: None }
    }

    /// Stores a chunk. Returns the draft after the last one; the caller then owns its file. An
    /// error ends the transfer.
    pub(crate) async fn receive(
        &mut self,
        config: &Config,
        transfer: Transfer,
        (offset, part): (u64, &[u8]),
    ) -> Result<Option<Draft<FileOf<E>>>, TransferError> {
        match self.append(config, transfer, offset, part).await {
            Ok(is_whole) => Ok(self.current.take_if(|_| is_whole).map(|(_, draft)| draft)),
            Err(error) => {
                self.abandon().await;
                Err(error)
            }
        }
    }

    /// Returns whether the snapshot is complete.
    async fn append(
        &mut self,
        config: &Config,
        transfer: Transfer,
        offset: u64,
        part: &[u8],
    ) -> Result<bool, TransferError> {
        let (dir, len) = (&config.folder, transfer.len);
        let failed = |source| TransferError::Write { dir: dir.clone(), source };
        if (config.limits.snapshot_bytes_max as u64) < len {
            return Err(TransferError::TooLarge);
        }
        let (_, draft) = if offset == 0 {
            self.abandon().await;
            let number = snapshot_file::draft_number(&self.env);
            let draft = Draft::create(self.env.fs(), dir, number, transfer.meta.clone()).await;
            self.current.insert((transfer, draft.map_err(failed)?))
        } else {
            let same = self.current.as_mut().filter(|(current, _)| *current == transfer);
            same.ok_or(TransferError::NoStart)?
        };
        if draft.header.data_len != offset || len - offset < part.len() as u64 {
            return Err(TransferError::MissingPart);
        }
        if part.is_empty() && offset < len {
            return Err(TransferError::EmptyPart);
        }
        draft.append(part).await.map_err(failed)?;
        Ok(draft.header.data_len == len)
    }

    /// Removes the file of an unfinished transfer.
    pub(crate) async fn abandon(&mut self) {
        if let Some((_, draft)) = self.current.take() {
            snapshot_file::discard(self.env.fs(), &draft.path).await;
        }
    }
}
