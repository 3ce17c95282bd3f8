//! Installs a backup in a stopped controller's data directory.

use std::io;
use std::path::Path;

use flurm_dbd::SCHEMA;
use flurm_model::Cluster;
use flurm_rt::{Clock, Env, File, Fs, Location};

use super::error::RecoveryError;
use super::{Begun, Stopped};
use crate::admin::backup::{Header, Reader, Record, read_state};
use crate::dbd::Store;

/// The suffixes of an SQLite database's files.
const STORE_SUFFIXES: [&str; 3] = ["-wal", "-shm", ""];

impl<E: Env> Stopped<E> {
    /// Verifies a backup, and reads its state. Changes no file.
    ///
    /// # Errors
    /// It is damaged, of another cluster or of a newer release.
    pub async fn read_backup(&self, file: &impl File) -> Result<(Header, Cluster), RecoveryError> {
        let (header, cluster) = read_state(file).await?;
        if header.cluster != self.config.cluster {
            let (found, own) = (header.cluster, self.config.cluster.clone());
            return Err(RecoveryError::OtherBackup { found, own });
        }
        if header.accounting_schema.is_some_and(|schema| schema != SCHEMA.version() as u64) {
            return Err(RecoveryError::OtherSchema);
        }
        Ok((header, cluster))
    }

    /// Makes the result of [`Self::read_backup`] the state of a new epoch, and replaces the
    /// accounting store if the backup has one.
    ///
    /// # Errors
    /// A file cannot be written. The operation can be repeated.
    pub async fn restore(
        &self,
        file: &impl File,
        (header, cluster): (Header, Cluster),
        job_id_next: u32,
    ) -> Result<Begun, RecoveryError> {
        let replacement = self.begin().await?;
        if header.accounting_schema.is_some() {
            let path = self.store_path();
            let failed = |source| RecoveryError::Restore { path: path.clone(), source };
            self.move_store_aside(&path).await.map_err(|error| failed(error.into()))?;
            self.load_tables(file, &path).await.map_err(|error| failed(error.into()))?;
        }
        self.finish(replacement, cluster, Some(job_id_next)).await
    }

    pub(super) async fn move_store_aside(&self, path: &Path) -> io::Result<()> {
        let (env, name) = (self.setup.env(), path.display());
        let (directory, stamp) = (path.parent().unwrap_or(path), env.clock().wall().micros());
        env.fs().create_folder(directory, 0o700).await?;
        for suffix in STORE_SUFFIXES {
            let (old, new) =
                (format!("{name}{suffix}"), format!("{name}.replaced-{stamp}{suffix}"));
            match env.fs().rename(old.as_ref(), new.as_ref()).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        env.fs().sync_dir(directory).await
    }

    async fn load_tables(&self, file: &impl File, path: &Path) -> Result<(), RecoveryError> {
        let store = Store::open(self.setup.env(), &Location::Sqlite(path.to_owned())).await?;
        let mut reader = Reader::verified(file).await?;
        while let Some(records) = reader.next().await? {
            for record in records {
                let Record::Rows { table, rows } = record else { continue };
                let known = SCHEMA.tables.iter().find(|known| known.name == table);
                let &table = known.ok_or_else(|| RecoveryError::UnknownTable(table.clone()))?;
                let written = store
                    .database()
                    .write(move |tx| rows.into_iter().try_for_each(|row| tx.put(table, row)));
                written.await?;
            }
        }
        Ok(())
    }
}
