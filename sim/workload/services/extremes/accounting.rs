//! The slurmdbd protocol, as a user with many jobs, as a coordinator and as root.

use std::ops::Range;

use flurm_wire::dbd::{
    AccountCoordinators, AddAssocCond, AssocCond, Association, Fini, JobStart, Listing, Modify,
    UserCond,
};
use flurm_wire::header::flags::DBD_CONNECTION;
use flurm_wire::persist::{self, PersistInit, persist_types};
use flurm_wire::{DbdMessage as M, Gen, Header, Message, Registry as _, Release};

use super::super::require;
use super::budget::{MIB, Measurement, USER_STORED_MAX};
use super::connection::{Connection, servers};
use super::dbd_requests::{generate, is_reply};
use super::draw::Draw;
use super::{COORDINATOR, ROOT, USER};
use crate::system::CLUSTER;
use crate::world::{self, EPOCH, SECOND};

/// The number of subaccounts of `lab`, and of its users.
pub(super) const ENTITIES: usize = 100;
/// The recorded jobs of [`USER`].
pub(super) const JOBS: Range<u32> = 5_000..5_200;
/// How often a request that has stored much is sent.
const REPETITIONS_MAX: usize = 20;
/// The length of root's long lists. Root's limit is too high to reach often.
const ROOT_MANY: usize = 30;
const COMMIT: M = M::DbdFini(Fini { close_conn: 0, commit: 1 });

struct Sacctmgr(Connection, Release);

impl Sacctmgr {
    async fn open(uid: u32, release: Release) -> Result<Self, String> {
        let init = Message::RequestPersistInit(PersistInit {
            version: release.version(),
            cluster_name: Some(CLUSTER.into()),
            persist_type: persist_types::DBD,
            port: 0,
        });
        let mut header = Header::new(release, init.msg_type());
        header.flags |= DBD_CONNECTION;
        let mut connection = Connection::open(servers().storage, uid).await;
        connection
            .call(header, &init.to_bytes(release))
            .await
            .ok_or("the storage did not greet")?;
        Ok(Self(connection, release))
    }

    /// Returns whether the request succeeded.
    async fn send(&mut self, request: &M) -> Result<bool, String> {
        let reply = self.0.exchange(&persist::build_message(request, self.1)).await;
        let reply = reply.and_then(|it| persist::split(&it).ok()?.message::<M>(self.1).ok());
        let reply = reply.ok_or_else(|| format!("{} got no readable reply", request.name()))?;
        Ok(!matches!(reply, M::PersistRc(it) if it.rc != 0))
    }
}

pub(super) fn listing<T>(records: impl IntoIterator<Item = T>) -> Listing<T> {
    Listing { records: Some(records.into_iter().collect()), return_code: 0 }
}

/// Commits requests as root.
pub(super) async fn commit(requests: &[M]) -> Result<(), String> {
    let mut client = Sacctmgr::open(ROOT, Release::NEWEST).await?;
    for request in requests.iter().chain([&COMMIT]) {
        require(client.send(request).await?, || format!("root's {} failed", request.name()))?;
    }
    Ok(())
}

/// The requests that give the users something to multiply their values by.
fn site() -> [M; 6] {
    let named = |names: &str| Some(names.split(',').map(str::to_owned).collect());
    let numbered =
        |prefix| Some((1..=ENTITIES).map(|number| format!("{prefix}{number}")).collect());
    let accounts = |acct_list, parent: &str| {
        let assoc = Association { parent_acct: Some(parent.into()), ..Default::default() };
        let cond = AddAssocCond { acct_list, assoc, ..Default::default() };
        M::DbdAddAccountsCond(Box::new(Modify { cond, ..Default::default() }))
    };
    let users = |user_list| {
        let cond = AddAssocCond { acct_list: named("lab"), user_list, ..Default::default() };
        M::DbdAddUsersCond(Box::new(Modify { cond, ..Default::default() }))
    };
    let assoc_cond = Some(AssocCond { user_list: named("bob"), ..Default::default() });
    let cond = UserCond { assoc_cond, ..Default::default() };
    let (submit_time, eligible_time) = (EPOCH.into(), EPOCH.into());
    let job =
        |job_id| JobStart { job_id, uid: USER, submit_time, eligible_time, ..Default::default() };
    [
        accounts(named("lab"), "root"),
        accounts(numbered("a"), "lab"),
        users(named("ada,bob")),
        users(numbered("u")),
        M::DbdAddAccountCoords(Box::new(AccountCoordinators {
            acct_list: vec!["lab".into()],
            cond,
        })),
        M::DbdSendMultJobStart(listing(JOBS.map(job))),
    ]
}

/// Sends a request and commits it. Returns the bytes that it has stored.
async fn transact(uid: u32, release: Release, request: &M) -> Result<u64, String> {
    let mut client = Sacctmgr::open(uid, release).await?;
    let measurement = Measurement::begin(uid);
    let has_succeeded = client.send(request).await?;
    let stored = measurement.check(request.name())?;
    if has_succeeded && matches!(request, M::DbdShutdown) {
        drop(client);
        world::wait(10 * SECOND).await;
        return Ok(stored);
    }
    // Removals are rolled back, or later requests would select nothing.
    if !has_succeeded || request.name().starts_with("DBD_REMOVE_") {
        return Ok(stored);
    }
    client.send(&COMMIT).await?;
    measurement.check(request.name())
}

pub(super) async fn run(draw: &mut Draw, rounds: usize, only: &[String]) -> Result<(), String> {
    commit(&site()).await?;
    let is_selected = |name: &str| only.is_empty() || only.iter().any(|it| it == name);
    let kinds = M::REGISTERED.iter().filter(|it| is_selected(it.name) && !is_reply(&it.default()));
    require(kinds.clone().count() >= only.len(), || format!("{only:?} are not all requests"))?;
    for (uid, many) in [(USER, draw.many), (COORDINATOR, draw.many), (ROOT, ROOT_MANY)] {
        let (usual, mut total) = (std::mem::replace(&mut draw.many, many), 0);
        for kind in (0..rounds).flat_map(|_| kinds.clone()) {
            let release = draw.pick(&Release::ALL).clamp(kind.since, kind.until);
            let mut request = generate(kind.default(), draw)
                .ok_or_else(|| format!("{} has no generator", kind.name))?;
            // This also sets the fields that the generator leaves alone.
            if uid != ROOT && draw.one_in(8) {
                request = kind.sample(&mut Gen::new(release, draw.below(usize::MAX) as u64));
            }
            for _ in 0..REPETITIONS_MAX {
                let stored = transact(uid, release, &request).await?;
                total += stored;
                require(uid == ROOT || total <= USER_STORED_MAX, || {
                    format!("with {}, uid {uid} has stored {} MiB in all", kind.name, total / MIB)
                })?;
                if uid == ROOT || stored < MIB {
                    break;
                }
            }
        }
        draw.many = usual;
    }
    Ok(())
}
