//! `sacctmgr` commands by users of every role. After each, the listings must equal the
//! [model].

mod listings;
mod model;
mod requests;

use flurm_base::Rng;
use flurm_wire::{DbdMessage, Message};
use serde::Deserialize;

use self::model::{Catalog, Edit, Setting};
use super::{Client, Script, require};
use crate::site::{Role, user_name};
use crate::spec::CountRange;
use crate::system::Session;
use crate::workload::audit::stores;
use crate::world;
use crate::world::evidence::RECOVERY;

const USERS: [u32; 3] = [1002, 1003, 1004];
/// The default account of the users, which they never leave.
const HOME: &str = "home";
/// A store that finds no leader for 3 s of its own clock answers from what it has.
const STALE_AFTER: world::Nanos = 5 * world::SECOND / 2;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct EditCatalog {
    edits: CountRange,
}

/// Draws an edit; `None` if the catalog has nothing that it could apply to.
fn draw(rng: &mut Rng, catalog: &Catalog, nth: u64) -> Option<Edit> {
    let accounts: Vec<&String> = catalog.parents.keys().collect();
    let (name, other) = (String::clone(rng.pick(&accounts)?), String::clone(rng.pick(&accounts)?));
    let parent = if rng.chance(0.2) { "root".into() } else { other };
    let (key, value) = ((name.clone(), user_name(*rng.pick(&USERS)?)), rng.range(2..=40) as u32);
    let qos = format!("q{}", rng.below(3));
    Some(match rng.below(16) {
        0..=2 => Edit::AddAccount { name: format!("a{nth}"), parent },
        3 if catalog.path(&parent).all(|it| *it != name) => Edit::Move { name, parent },
        4 if name != HOME && catalog.parents.values().all(|it| *it != name) => {
            Edit::RemoveAccount(name)
        }
        5..=7 if !catalog.associations.contains_key(&key) => Edit::AddMember(key),
        5..=7 if name != HOME => Edit::RemoveMember(key),
        8 => Edit::SetRole(key.1, *rng.pick(&[Role::User, Role::Operator, Role::Administrator])?),
        9 if catalog.coordinators.contains(&key) => Edit::RemoveCoordinator(key),
        9 => Edit::AddCoordinator(key),
        10 | 11 if !catalog.qos.contains_key(&qos) => Edit::AddQos(qos, value),
        10 => Edit::SetQos(qos, value),
        11 => Edit::RemoveQos(qos),
        _ => {
            let (key, settings) =
                catalog.associations.iter().nth(rng.index(0..catalog.associations.len()))?;
            match settings.keys().next().filter(|_| rng.chance(0.3)) {
                Some(setting) => Edit::Set(key.clone(), *setting, None),
                None => Edit::Set(key.clone(), *rng.pick(&Setting::ALL)?, Some(value)),
            }
        }
    })
}

fn is_faultless() -> bool {
    world::with(|w| w.history.evidence.faults.is_empty())
}

/// Whether faults can have kept a store from the leader for [`STALE_AFTER`], during a query.
fn may_be_stale(requested: world::Nanos) -> bool {
    world::with(|w| {
        w.history.evidence.faults.first().is_some_and(|it| it.at + STALE_AFTER <= w.now())
            && w.history.healed_at().is_none_or(|healed| requested < healed + RECOVERY)
    })
}

impl Client {
    async fn ask_any_store(&mut self, requests: &[DbdMessage]) -> Vec<DbdMessage> {
        let store = *self.ctx.rng.pick(&stores()).expect("the scenario has accounting");
        self.session.accounting(store, requests).await
    }

    /// Sends an edit until it is committed or denied. Returns `false` if its outcome is unknown.
    async fn edit(&mut self, catalog: &mut Catalog, uid: u32, edit: Edit) -> Result<bool, String> {
        let mut after = catalog.clone();
        after.apply(edit.clone());
        let allowed = catalog.allows(user_name(uid), &edit).filter(|_| after != *catalog);
        let Some(is_allowed) = allowed else { return Ok(true) };
        self.session = Session::new(self.ctx.rng.below(1 << 16) as u32, uid);
        let requests = requests::of(&edit, catalog, self.session.release());
        loop {
            let replies = self.ask_any_store(&requests).await;
            let is_refused =
                matches!(replies.last(), Some(DbdMessage::PersistRc(it)) if it.rc != 0);
            let done = replies.len() - usize::from(is_refused);
            if !is_allowed {
                break;
            } else if done == requests.len() {
                *catalog = after;
                break;
            }
            require(!(is_refused && is_faultless()), || {
                format!("{edit:?} of user {uid} got {replies:?}")
            })?;
            if done + 1 == requests.len() {
                return Ok(false);
            }
            self.pause().await;
        }
        self.session = Session::new(self.ctx.rng.below(1 << 16) as u32, 0);
        let filter = listings::Filter::draw(&mut self.ctx.rng, catalog);
        loop {
            let requested = world::with(|w| w.now());
            let replies = self.ask_any_store(&filter.queries()).await;
            match replies.iter().try_for_each(|reply| filter.check(catalog, reply)) {
                Ok(()) => return Ok(true),
                Err(_) if may_be_stale(requested) => self.pause().await,
                Err(text) => return Err(format!("after {edit:?} of user {uid}, {text}")),
            }
        }
    }

    /// Waits until the controllers have the associations.
    async fn await_shares(&mut self, catalog: &Catalog) {
        let query = Message::RequestShareInfo(Default::default());
        while !listings::shares_match(catalog, &self.session.request(&query).await) {
            self.pause().await;
        }
    }
}

/// The edits that begin a run, each with its sender. In half of the runs, a coordinator then tries to
/// give a user more than the account has.
fn first_edits(rng: &mut Rng) -> Vec<(u32, Edit)> {
    let key = |uid| (HOME.into(), user_name(uid));
    let mut edits = vec![(0, Edit::AddAccount { name: HOME.into(), parent: "root".into() })];
    edits.extend(USERS.map(|uid| (0, Edit::AddMember(key(uid)))));
    let setting = *rng.pick(&Setting::ALL).expect("there are settings");
    if rng.index(0..2) == 1 {
        edits.push((0, Edit::AddCoordinator(key(USERS[0]))));
        edits.push((0, Edit::Set((HOME.into(), ""), setting, Some(5))));
        edits.push((USERS[0], Edit::Set(key(USERS[1]), setting, Some(9))));
    }
    edits
}

impl Script for EditCatalog {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let mut catalog = Catalog::default();
        client.await_shares(&catalog).await;
        let mut setup = first_edits(&mut client.ctx.rng).into_iter();
        for nth in 0..self.edits.draw(&mut client.ctx.rng) {
            let rng = &mut client.ctx.rng;
            let uid = USERS.get(rng.index(0..2 * USERS.len())).copied().unwrap_or(0);
            let Some((uid, edit)) = setup.next().or_else(|| Some((uid, draw(rng, &catalog, nth)?)))
            else {
                continue;
            };
            if !client.edit(&mut catalog, uid, edit).await? {
                return Ok(());
            }
            if client.ctx.rng.chance(0.3) {
                client.pause().await;
            }
        }
        client.await_shares(&catalog).await;
        Ok(())
    }
}
