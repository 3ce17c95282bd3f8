//! The requests of one authenticated connection.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::Time;
use flurm_dbd::write::{self, Messages, Operation, Outcome, Write};
use flurm_dbd::{Caller, Catalog, Context, Draft, Refusal, Rules, history};
use flurm_rt::{Clock, Env, Net};
use flurm_store::Tx;
use flurm_wire::dbd::RegisterController;
use flurm_wire::persist::{self, Parts, PersistRc};
use flurm_wire::{DbdMessage, Errno, Registry, Release, names};

use super::frames::{self, Incoming};
use super::server::{Permit, Server, refusal_reply};
use super::{
    Backend, INTRODUCTION, SEQUENCED_BATCH, ServerConf, archive, daemon, introduction, listing,
};
use crate::net::frame_io::write_frame;

/// Concurrent requests of one user besides job listings. Each holds one of the database's snapshots,
/// and then its reply.
const USER_QUERIES_MAX: usize = 4;
/// slurmdbd_defs.h: marks a return code that is a cluster's ID.
const RC_AS_CLUSTER_ID: u32 = 1 << 31;
/// Timeout for writing a reply, or a part of a job listing.
pub(super) const REPLY_MAX: Duration = Duration::from_secs(30);

/// The errors whose cause is logged.
const UNEXPLAINED: [Errno; 4] = [
    Errno::ESLURM_DISABLED,
    Errno::ESLURM_DB_CONNECTION,
    Errno::ESLURM_NOT_SUPPORTED,
    Errno::ESLURM_RESULT_TOO_LARGE,
];

/// An owned [`Context`], for work that runs on the database's thread.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) caller: Arc<Caller>,
    pub(super) conf: Arc<ServerConf>,
    pub(super) now: Time,
}

impl Request {
    pub(super) fn context(&self) -> Context<'_> {
        Context { caller: &self.caller, settings: &self.conf.settings, now: self.now }
    }

    /// The write of `operation`, with a key of its own.
    pub(super) fn write<E: Env>(&self, env: &E, operation: Operation) -> Write {
        let mut key = [0; 16];
        env.random(&mut key);
        let settings = Some(Box::new(self.conf.settings.clone()));
        Write { key: Some(key), caller: (*self.caller).clone(), at: self.now, settings, operation }
    }
}

pub(super) struct Session<E, B> {
    server: Server,
    backend: B,
    caller: Arc<Caller>,
    /// The address at which the peer is registered.
    host: String,
    /// A controller's changes commit at once.
    is_controller: bool,
    /// Whether the peer has sent an [`INTRODUCTION`].
    is_flurmctld: bool,
    draft: Draft,
    /// Whether no request has been answered yet.
    is_new: bool,
    /// The permit of a query whose reply has not been written.
    query: Option<Permit>,
    env: PhantomData<E>,
}

fn done(msg_type: u16, comment: Option<String>) -> DbdMessage {
    DbdMessage::PersistRc(PersistRc { comment, flags: 0, rc: 0, ret_info: msg_type })
}

fn denied() -> Refusal {
    Refusal::new(
        Errno::ESLURM_ACCESS_DENIED,
        "Your user doesn't have privilege to perform this action",
    )
}

impl<E: Env, B: Backend<E>> Session<E, B> {
    pub(super) fn new(
        server: Server,
        backend: B,
        caller: Caller,
        host: String,
        is_controller: bool,
    ) -> Self {
        let (caller, draft) = (Arc::new(caller), Draft::default());
        Self {
            server,
            backend,
            caller,
            host,
            is_controller,
            is_flurmctld: false,
            draft,
            is_new: true,
            query: None,
            env: PhantomData,
        }
    }

    /// Answers requests until the connection ends, which rolls back an open transaction.
    pub(super) async fn run(mut self, mut stream: <E::Net as Net>::Stream) {
        let (env, release) = (self.backend.env().clone(), self.caller.release());
        while let Some(incoming) =
            frames::read(&self.server, &self.backend, &self.caller, &mut stream).await
        {
            let began = env.clock().monotonic();
            let (msg_type, result, _large) = match incoming {
                Incoming::Frame(bytes, permit) => {
                    let Ok(parts) = persist::split(&bytes) else { return };
                    (parts.msg_type, self.answer(parts, &mut stream).await, permit)
                }
                Incoming::Refused(msg_type, refusal) => (msg_type, Err(refusal), None),
            };
            self.is_new = false;
            let _query = self.query.take();
            let reply = match result {
                Ok(reply) => reply,
                Err(refusal) => {
                    let reply = refusal_reply(&refusal, msg_type);
                    // Clients print only the error number for most of these, and nothing for a commit.
                    if msg_type == names::DBD_FINI || UNEXPLAINED.contains(&Errno(reply.rc)) {
                        let name = names::name(msg_type).unwrap_or("a request");
                        tracing::warn!(uid = self.caller.uid, "refused {name}: {refusal}");
                    }
                    Some(DbdMessage::PersistRc(reply))
                }
            };
            let took = env.clock().monotonic() - began;
            self.backend.rpc_metrics().observe(msg_type, took);
            if DbdMessage::registered(msg_type, release).is_some() {
                self.server.statistics.count(msg_type, self.caller.uid, took);
            }
            let Some(reply) = reply.map(|it| persist::build_message(&it, release)) else {
                continue;
            };
            if write_frame::<E, _>(&mut stream, &reply, REPLY_MAX).await.is_err() {
                return;
            }
        }
    }

    fn request(&self) -> Request {
        let now = self.backend.env().clock().wall();
        Request { caller: self.caller.clone(), conf: self.backend.conf(), now }
    }

    /// Returns the reply; `None` if it was streamed.
    async fn answer(
        &mut self,
        parts: Parts<'_>,
        stream: &mut <E::Net as Net>::Stream,
    ) -> Result<Option<DbdMessage>, Refusal> {
        if parts.msg_type == INTRODUCTION {
            self.require_daemon()?;
            self.host = introduction::reachable_host(&self.host, parts.body)?;
            self.is_flurmctld = true;
            return Ok(Some(done(INTRODUCTION, None)));
        }
        if parts.msg_type == SEQUENCED_BATCH {
            self.require_daemon()?;
            let cursor =
                self.backend.deliver(&self.caller.cluster, write::decode(parts.body)?).await?;
            return Ok(Some(done(
                SEQUENCED_BATCH,
                Some(format!("{} {}", cursor.epoch, cursor.sequence)),
            )));
        }
        let message: DbdMessage = parts.message(self.caller.release()).map_err(|error| {
            Refusal::new(
                Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET,
                format!("unreadable request: {error}"),
            )
        })?;
        flurm_dbd::cost::check_filters(&message)?;
        match message {
            DbdMessage::DbdGetJobsCond(cond) => {
                listing::send(&self.server, &self.backend, self.request(), *cond, stream).await?;
                Ok(None)
            }
            message if history::is_record(&message) => {
                self.require_daemon()?;
                Ok(self.write(Operation::Records(self.messages(vec![message]))).await?.pop())
            }
            message => self.control(message).await.map(Some),
        }
    }

    /// Handles the requests that concern the connection or the daemon, and passes on the others.
    async fn control(&mut self, message: DbdMessage) -> Result<DbdMessage, Refusal> {
        let (msg_type, request) = (message.msg_type(), self.request());
        match message {
            DbdMessage::DbdFini(fini) if fini.commit == 1 && fini.close_conn == 0 => {
                // libslurm reconnects and sends the commit again, without its transaction.
                if self.is_new && !self.is_controller {
                    let text =
                        "the transaction's connection was lost; check whether it took effect";
                    return Err(Refusal::new(Errno::ESLURM_DB_CONNECTION, text));
                }
                self.commit().await?
            }
            DbdMessage::DbdFini(_) => drop(self.draft.take()),
            DbdMessage::DbdRegisterCtld(request) => return self.register(request).await,
            DbdMessage::DbdGetConfig(_) => {
                return Ok(daemon::effective_config(&request.conf, self.caller.release()));
            }
            DbdMessage::DbdGetStats
            | DbdMessage::DbdClearStats
            | DbdMessage::DbdReconfig
            | DbdMessage::DbdShutdown
            | DbdMessage::DbdArchiveDump(_)
            | DbdMessage::DbdArchiveLoad(_) => return self.administer(message, request).await,
            message => return self.query_or_change(message, request).await,
        }
        Ok(done(msg_type, None))
    }

    /// Registers a controller. From 24.11 on, the return code carries the cluster's ID.
    async fn register(&mut self, request: RegisterController) -> Result<DbdMessage, Refusal> {
        self.require_daemon()?;
        let RegisterController { port, flags, cluster_id, .. } = request;
        let (host, can_federate) = (self.host.clone(), self.is_flurmctld);
        self.write(Operation::Register { host, port, flags, cluster_id, can_federate }).await?;
        self.is_controller = true;
        let (view, caller) = (self.backend.store().await?.view().await?, self.caller.clone());
        let id = view.read(move |catalog, _| Ok(catalog.cluster_id(&caller.cluster))).await?;
        let id = id.filter(|id| *id != 0 && self.caller.release() >= Release::V24_11);
        let rc = id.map_or(0, |id| RC_AS_CLUSTER_ID | u32::from(id));
        let ret_info = names::DBD_REGISTER_CTLD;
        Ok(DbdMessage::PersistRc(PersistRc { comment: None, flags: 0, rc, ret_info }))
    }

    async fn administer(
        &self,
        message: DbdMessage,
        request: Request,
    ) -> Result<DbdMessage, Refusal> {
        if !self.caller.is_daemon {
            let (view, caller) = (self.backend.store().await?.view().await?, self.caller.clone());
            if !view.read(move |catalog, _| Ok(catalog.is_administrator(&caller))).await? {
                return Err(denied());
            }
        }
        match &message {
            DbdMessage::DbdArchiveDump(_) | DbdMessage::DbdArchiveLoad(_)
                if request.conf.file.flag("DisableArchiveCommands") =>
            {
                return Err(Refusal::new(
                    Errno::ESLURM_DISABLED,
                    "slurmdbd.conf sets DisableArchiveCommands",
                ));
            }
            DbdMessage::DbdGetStats => {
                return Ok(DbdMessage::DbdGotStats(Box::new(
                    self.server.statistics.report(request.conf.started),
                )));
            }
            DbdMessage::DbdClearStats => self.server.statistics.clear(request.now),
            DbdMessage::DbdReconfig => self.backend.reconfigure().await?,
            DbdMessage::DbdArchiveDump(cond) => {
                archive::dump(&self.backend, &request, cond).await?
            }
            DbdMessage::DbdArchiveLoad(record) => {
                archive::load(&self.backend, &request, record).await?
            }
            _ => self.backend.shut_down()?,
        }
        Ok(done(message.msg_type(), None))
    }

    async fn query_or_change(
        &mut self,
        message: DbdMessage,
        request: Request,
    ) -> Result<DbdMessage, Refusal> {
        self.backend.admit(&message)?;
        let rolls_up = matches!(message, DbdMessage::DbdRollUsage(_));
        // slurmctld adds its TRES before it registers.
        let commits =
            self.is_controller || rolls_up || matches!(message, DbdMessage::DbdAddTres(_));
        let store = self.backend.store().await?;
        let most = if self.caller.is_daemon { usize::MAX } else { USER_QUERIES_MAX };
        self.query = Some(self.server.queries.wait::<E>(self.caller.uid, most).await);
        let unknown_users = match message {
            DbdMessage::DbdGetProbs(_) => self.unknown_users(&store).await?,
            _ => BTreeSet::new(),
        };
        let (view, rules) = (store.view().await?, self.backend.rules());
        let mut draft =
            std::mem::take(&mut self.draft).among(&self.server.transactions).with_rules(rules);
        let was_open = draft.is_open();
        let work = move |committed: &Catalog, tx: &mut dyn Tx| {
            let (cx, catalog) = (&request.context(), draft.catalog(committed));
            let reply = catalog.query(cx, tx, &unknown_users, &message);
            let reply = reply.or_else(|| history::query(cx, catalog, tx, &message));
            let reply = reply.or_else(|| draft.change(cx, committed, tx, &message));
            let unsupported = || format!("{} is not a request", message.name());
            Ok((reply.unwrap_or_else(|| Err(Refusal::new(Errno(22), unsupported()))), draft))
        };
        let read = view.read(work).await;
        drop(view);
        let (reply, draft) = read.inspect_err(|_| self.draft = Draft::lost(was_open))?;
        self.draft = draft;
        let mut reply = reply?;
        if commits {
            self.commit().await?;
        }
        if rolls_up {
            while store.roll_up(self.backend.env(), &self.backend.conf().settings).await? {}
        }
        self.backend.amend(&self.caller, &mut reply);
        Ok(reply)
    }

    /// The users of the catalog who have no uid on this machine.
    async fn unknown_users(&self, store: &super::Store) -> Result<BTreeSet<String>, Refusal> {
        let names = store.view().await?.read(|catalog, _| Ok(catalog.user_names())).await?;
        let (auth, mut unknown) = (self.backend.auth(), BTreeSet::new());
        for name in names {
            if matches!(auth.users().user_ids(&name).await, Ok(None)) {
                unknown.insert(name);
            }
        }
        Ok(unknown)
    }

    async fn commit(&mut self) -> Result<(), Refusal> {
        let (rules, requests) = (self.draft.rules(), self.draft.take()?);
        if !requests.is_empty() {
            let commit = match rules {
                Rules::Corrected => Operation::CorrectedCommit,
                Rules::Revised => Operation::RevisedCommit,
                Rules::Original => Operation::MeteredCommit,
            };
            self.write(commit(self.messages(requests))).await?;
        }
        Ok(())
    }

    fn messages(&self, list: Vec<DbdMessage>) -> Messages {
        Messages { release: self.caller.release(), list }
    }

    async fn write(&self, operation: Operation) -> Outcome {
        let write = self.request().write(self.backend.env(), operation);
        match self.is_controller {
            true => self.backend.write_for_controller(write).await,
            false => self.backend.write(write).await,
        }
    }

    fn require_daemon(&self) -> Result<(), Refusal> {
        if self.caller.is_daemon { Ok(()) } else { Err(denied()) }
    }
}
