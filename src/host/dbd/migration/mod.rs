//! `flurm migrate accounting`: copies a running slurmdbd into a store, using only its queries.
//!
//! The store stays read-only until a final run, which requires that controllers cannot reach
//! slurmdbd. Each of their records is then either in the copy or still in their queue.

mod entities;
pub(crate) mod error;
mod jobs;
mod records;
mod source;
mod usage;

use std::path::Path;
use std::sync::Arc;

use flurm_base::Zone;
use flurm_conf::{Conf, DbdConf};
use flurm_ctld::accounting::storage_port;
use flurm_dbd::catalog::{CopyState, Entities};
use flurm_dbd::history::copy::{self, Checkpoint, Subject};
use flurm_dbd::replication::Cursor;
use flurm_dbd::{Catalog, journal};
use flurm_rt::{Clock, Env};
use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::TransactionCond;

use self::error::MigrationError;
use self::source::{Source, list};
use super::Store;
use super::client::OpenError;
use crate::ProcessIdentity;
use crate::auth::Auth;
use crate::auth::settings::{AuthSettings, Role};
use crate::lookup::Resolver;
use crate::lookup::hosts::Families;

/// The cursor of a copy. It precedes every outbox, and differs from that of an empty store, so that
/// a controller that lost its embedded store copies a peer's tables instead of replaying its journal.
const CURSOR: Cursor = Cursor { epoch: 1, sequence: 0 };

/// The arguments of [`run`].
pub struct Options<'a> {
    /// Path of slurm.conf, which names the storage of the controllers and the authentication.
    pub slurm_conf: &'a Path,
    /// The configuration of the target.
    pub target: &'a DbdConf,
    /// slurmdbd's host, if it is not `AccountingStorageHost`.
    pub host: Option<&'a str>,
    /// Its port, if it is not `AccountingStoragePort`.
    pub port: Option<u16>,
    /// Whether this is the last run, which makes the target writable.
    pub is_final: bool,
    /// Whether to read again what earlier runs have copied.
    pub rescans: bool,
    /// The process's identity and key files.
    pub own: ProcessIdentity,
}

/// The progress of one part of a copy.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// The cluster; empty for what belongs to none.
    pub cluster: &'a str,
    /// The kind of record, in the plural.
    pub subject: &'a str,
    /// The records that this run has stored.
    pub count: usize,
    /// The part of the history's time span that is done; 100 only at the end.
    pub percent: u8,
}

/// One run.
struct Run<'a, E: Env> {
    source: Source<E>,
    store: Store,
    number: u32,
    began: i64,
    zone: Zone,
    rescans: bool,
    report: &'a mut dyn FnMut(Progress<'_>),
    omissions: Vec<String>,
}

/// The way to the addresses of slurm.conf.
struct Site<E: Env> {
    env: E,
    conf: Arc<Conf>,
    auth: Arc<Auth<E>>,
    resolver: Resolver<E>,
}

impl<E: Env> Site<E> {
    async fn load(env: E, options: &Options<'_>) -> Result<Self, MigrationError> {
        let (path, own) = (options.slurm_conf, &options.own);
        let conf = crate::conf_files::read_conf(&env, path).await?;
        let slurm_uid = crate::setup::uid_of(&env, &conf.slurm_user, "SlurmUser").await?;
        let settings = AuthSettings::of(&env, &conf, path, slurm_uid, own, Role::Node).await?;
        let auth = Arc::new(Auth::load(env.clone(), settings).await?).for_storage(&conf);
        let resolver = Resolver::new(env.clone());
        resolver.enable(Families::of(&conf));
        Ok(Self { env, conf, auth, resolver })
    }

    async fn connect(&self, host: &str, port: u16) -> Result<Source<E>, OpenError> {
        let addr = self.resolver.resolve(host, port).await;
        let addr = addr.map_err(|error| OpenError::Refused(format!("{host}: {error}")))?;
        Source::open(&self.env, &self.auth, addr, &self.conf.cluster_name.to_lowercase()).await
    }

    async fn source(&self, options: &Options<'_>) -> Result<Source<E>, MigrationError> {
        let configured = Some(self.conf.text("AccountingStorageHost")).filter(|it| !it.is_empty());
        let host = options.host.or(configured).unwrap_or("localhost");
        let port = options.port.unwrap_or_else(|| storage_port(&self.conf));
        let source = self.connect(host, port).await;
        match source.map_err(MigrationError::Connect)? {
            source if source.is_flurmdbd() => {
                Err(MigrationError::SourceIsFlurmdbd { host: host.to_owned(), port })
            }
            source => Ok(source),
        }
    }

    /// Fails if the controllers can still deliver records to a slurmdbd.
    async fn check_fence(&self) -> Result<(), MigrationError> {
        let port = storage_port(&self.conf);
        let backup =
            Some(self.conf.text("AccountingStorageBackupHost")).filter(|it| !it.is_empty());
        let primary = Some(self.conf.text("AccountingStorageHost")).filter(|it| !it.is_empty());
        for host in [primary.unwrap_or("localhost")].into_iter().chain(backup) {
            match self.connect(host, port).await {
                Err(OpenError::Unreachable(_)) => {}
                Ok(server) if server.is_flurmdbd() => {}
                Ok(_) => {
                    return Err(MigrationError::SourceStillWritable {
                        host: host.to_owned(),
                        port,
                    });
                }
                Err(error) => return Err(MigrationError::Identify(error)),
            }
        }
        Ok(())
    }
}

/// Copies what the target lacks, and returns a description of each thing that cannot be copied.
///
/// # Errors
/// The source or the target is unsuitable or fails. A later run continues the copy.
pub async fn run<E: Env>(
    env: E,
    options: &Options<'_>,
    report: &mut dyn FnMut(Progress<'_>),
) -> Result<Vec<String>, MigrationError> {
    let (location, tls) = super::daemon::login(&env, options.target).await?;
    let site = Site::load(env.clone(), options).await?;
    let mut source = site.source(options).await?;
    if options.is_final {
        site.check_fence().await?;
    }
    jobs::check_rights(&mut source).await?;
    let store = Store::open_with(&env, &location, &tls).await?;
    let (began, zone) = (env.clock().wall().secs(), crate::time_zone::load(&env).await);
    let (rescans, omissions) = (options.rescans, Vec::new());
    let mut run = Run { source, store, number: 0, began, zone, rescans, report, omissions };
    run.source.refresh().await?;
    let (entities, clusters) = entities::read(&mut run.source, &mut run.omissions).await?;
    run.check_origin(&entities).await?;
    run.begin(entities, clusters.clone()).await?;
    run.copy_transactions().await?;
    for cluster in &clusters {
        // Usage comes first: a revised hour reveals late records.
        let usage = run.copy_usage(cluster).await?;
        run.copy_events(cluster, usage.from).await?;
        run.copy_reservations(cluster, usage.until).await?;
        run.copy_jobs(cluster, usage.from).await?;
    }
    if options.is_final {
        site.check_fence().await?;
        run.write_catalog(|catalog, _| {
            catalog.set_copy_state(CopyState::Finished);
            Ok(())
        })
        .await?;
    }
    Ok(run.omissions)
}

/// Returns the reason for which a store cannot be a target.
fn unsuitable(catalog: &Catalog) -> Option<&'static str> {
    match catalog.copy_state() {
        CopyState::None if catalog.version() != 0 => {
            Some("the target holds accounting data of its own; name an empty database")
        }
        CopyState::InUse => Some(
            "the copy has been finished, and the target has taken records of its own since; \
             to copy again, name an empty database",
        ),
        _ => None,
    }
}

impl<E: Env> Run<'_, E> {
    async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, MigrationError> {
        let read = async { self.store.view().await?.read(work).await };
        Ok(read.await?)
    }

    /// Runs a transaction, unless a later run has taken over.
    async fn write_catalog<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, MigrationError> {
        let number = self.number;
        let written = self.store.write_unchecked(move |catalog, tx| {
            (copy::current_run(tx)? == number).then(|| work(catalog, tx)).transpose()
        });
        let result = written.await?.result;
        result.ok_or(MigrationError::Superseded)
    }

    async fn write<T: Send + 'static>(
        &self,
        cluster: &str,
        work: impl FnOnce(&mut dyn Tx, &str) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, MigrationError> {
        let cluster = cluster.to_owned();
        self.write_catalog(move |_, tx| work(tx, &cluster)).await
    }

    fn progress(&mut self, cluster: &str, subject: &str, count: usize, percent: u8) {
        (self.report)(Progress { cluster, subject, count, percent });
    }

    /// Fails if the target holds anything but a copy of this source.
    async fn check_origin(&mut self, entities: &Entities) -> Result<(), MigrationError> {
        let read = self.read(|catalog, tx| {
            Ok((unsuitable(catalog), catalog.cluster_names(), copy::last_transaction(tx)?))
        });
        let (cause, clusters, last) = read.await?;
        if let Some(cause) = cause {
            return Err(MigrationError::UnsuitableTarget(cause));
        }
        let is_listed =
            |name| entities.clusters.all.iter().any(|it| it.name.as_ref() == Some(name));
        let mut is_same = clusters.is_empty() || clusters.iter().any(is_listed);
        if let Some((id, time)) = last.filter(|_| is_same) {
            let named =
                TransactionCond { id_list: Some(vec![id.to_string()]), ..Default::default() };
            is_same = match list!(self.source, DbdGetTxn(named) => DbdGotTxn).await?.first() {
                Some(found) => found.timestamp.0 == time,
                // A purge takes the older transactions as well.
                None => {
                    let all =
                        list!(self.source, DbdGetTxn(TransactionCond::default()) => DbdGotTxn);
                    all.await?.iter().all(|other| other.id > id)
                }
            };
        }
        match is_same {
            true => Ok(()),
            false => Err(MigrationError::OtherOrigin),
        }
    }

    /// Takes over the target and replaces its entities.
    async fn begin(
        &mut self,
        entities: Entities,
        clusters: Vec<String>,
    ) -> Result<(), MigrationError> {
        let counts = [
            ("clusters", entities.clusters.all.len()),
            ("TRES", entities.tres.len()),
            ("QOS", entities.qos.all.len()),
            ("accounts", entities.accounts.all.len()),
            ("users", entities.users.all.len()),
            ("associations", entities.associations.all.len()),
            ("wckeys", entities.wckeys.all.len()),
            ("resources", entities.resources.all.len()),
        ];
        let rescans = self.rescans;
        let written = self.store.write_unchecked(move |catalog, tx| {
            if let Some(cause) = unsuitable(catalog) {
                return Ok(Err(MigrationError::UnsuitableTarget(cause)));
            }
            catalog.replace(&entities);
            catalog.set_copy_state(CopyState::Unfinished);
            clusters.iter().try_for_each(|cluster| journal::set_cursor(tx, cluster, CURSOR))?;
            let of_clusters =
                clusters.iter().flat_map(|it| [(&**it, Subject::Jobs), (&**it, Subject::Events)]);
            for (cluster, subject) in of_clusters.chain([("", Subject::Transactions)]) {
                if rescans {
                    Checkpoint::EMPTY.save(tx, cluster, subject)?;
                }
            }
            copy::begin_run(tx).map(Ok)
        });
        self.number = written.await?.result?;
        counts.into_iter().for_each(|(subject, count)| self.progress("", subject, count, 100));
        Ok(())
    }

    async fn checkpoint(
        &self,
        cluster: &str,
        subject: Subject,
    ) -> Result<Option<Checkpoint>, MigrationError> {
        let cluster = cluster.to_owned();
        self.read(move |_, tx| Checkpoint::load(tx, &cluster, subject)).await
    }
}
