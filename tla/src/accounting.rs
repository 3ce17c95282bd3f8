//! Drives the implementation through the actions of `Accounting.tla`: the model's outbox and the
//! decisions of `flurm_dbd::replication`.

use flurm_dbd::replication::{self, Cursor, Next, Recovery, Window};
use flurm_model::{Operation, Outbox, OutboxAct, Queue, Record, Recording, Storage};
use tla_eval::{State, Value};

use crate::site::{NOW, Site};
use crate::walk::World;

/// The constants of the specification.
#[derive(Clone, Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Bounds {
    store_count: usize,
    max_entries: u8,
    max_wipes: u64,
    external: bool,
    bugs: Vec<String>,
}

#[derive(Clone, Default)]
struct Store {
    /// The contents of the entries that have taken effect.
    rows: Vec<u8>,
    cursor: Cursor,
    /// Position and content of the entry on its way.
    writing: Option<(Cursor, u8)>,
}

/// Implementation state for `Accounting.tla`.
#[derive(Clone)]
pub(crate) struct Accounting {
    bounds: Bounds,
    site: Site,
    /// The entries of the cluster's start, which the numbering here leaves out.
    skipped: u64,
    proposed: u64,
    stores: Vec<Store>,
    wipes: u64,
}

type Steps = Vec<(&'static str, Accounting)>;

impl Accounting {
    /// Builds the initial state.
    ///
    /// # Errors
    /// The configuration is rejected.
    pub(crate) fn new(bounds: Bounds) -> Result<Self, String> {
        if !bounds.bugs.is_empty() {
            return Err("a configuration with `walk` must have an empty `Bugs` set".into());
        }
        let site = Site::new(&["n1".to_owned()], 1, |config| {
            let (storage, backlog_max) = (Storage::Embedded, u32::MAX);
            config.settings.recording = Recording { storage, backlog_max, ..Recording::default() };
        })?;
        let skipped = site.cluster.outbox(Queue::Accounting).last();
        let stores = vec![Store::default(); bounds.store_count];
        Ok(Self { bounds, site, skipped, proposed: 0, stores, wipes: 0 }.trimmed())
    }

    fn outbox(&self) -> &Outbox {
        self.site.cluster.outbox(Queue::Accounting)
    }

    fn window(&self) -> Window {
        let outbox = self.outbox();
        let (trimmed, last) = (outbox.trimmed() - self.skipped, outbox.last() - self.skipped);
        Window { epoch: outbox.epoch(), trimmed, last }
    }

    fn after(&self, act: OutboxAct) -> Self {
        let mut next = self.clone();
        next.site.cluster.apply(&Operation::OfOutbox { act: Box::new(act) }.at(NOW));
        next
    }

    fn trimmed(&self) -> Self {
        let (epoch, through) = (self.outbox().epoch(), self.skipped + self.proposed);
        Self {
            proposed: 0,
            ..self.after(OutboxAct::Trim { queue: Queue::Accounting, epoch, through })
        }
    }

    fn with(&self, at: usize, store: Store) -> Self {
        let mut next = self.clone();
        next.stores[at] = store;
        next
    }

    /// The cursors, for every choice of stores that answer.
    fn answers(&self) -> impl Iterator<Item = Vec<Option<Cursor>>> {
        (0..1 << self.stores.len()).map(|set: usize| {
            let answer =
                |(at, store): (usize, &Store)| (set >> at & 1 == 1).then_some(store.cursor);
            self.stores.iter().enumerate().map(answer).collect()
        })
    }

    fn leader_steps(&self, steps: &mut Steps) {
        let window = self.window();
        let next =
            u8::try_from(window.last + 1).ok().filter(|next| *next <= self.bounds.max_entries);
        steps.extend(next.map(|next| ("Record", self.after(OutboxAct::Write(vec![next])))));
        for answers in self.answers() {
            let proposed = replication::stored_by_majority(window, &answers);
            if proposed > self.proposed.max(window.trimmed) {
                steps.push(("Poll", Self { proposed, ..self.clone() }));
            }
        }
        if self.proposed != 0 {
            steps.push(("Trim", self.trimmed()));
            steps.push(("Failover", Self { proposed: 0, ..self.clone() }));
        }
    }

    /// The steps of a store to which nothing is being written.
    fn idle_steps(&self, at: usize, steps: &mut Steps) {
        let (store, window) = (&self.stores[at], self.window());
        let next = match self.bounds.external {
            true => Next::Apply(self.proposed),
            false => replication::next(store.cursor, window),
        };
        match next {
            Next::Idle => {}
            Next::Apply(done) => {
                let Some((number, record)) = self.outbox().after(self.skipped + done).next() else {
                    return;
                };
                let Record::Write(content) = &**record else { return };
                let position = Cursor { epoch: window.epoch, sequence: number - self.skipped };
                let writing = Some((position, content[0]));
                steps.push(("Read", self.with(at, Store { writing, ..store.clone() })));
            }
            Next::Recover => {
                for mut peers in self.answers() {
                    peers[at] = Some(store.cursor);
                    let (action, new) = match replication::recovery(store.cursor, &peers) {
                        Recovery::From(peer) => ("CatchUp", self.stores[peer].clone()),
                        Recovery::Wait => continue,
                        // The specification has no such step.
                        Recovery::Lost => {
                            ("GiveUp", Store { cursor: window.end(), ..store.clone() })
                        }
                    };
                    steps.push((action, self.with(at, Store { writing: None, ..new })));
                }
            }
        }
    }

    fn store_steps(&self, at: usize, steps: &mut Steps) {
        let store = &self.stores[at];
        if self.wipes < self.bounds.max_wipes {
            steps.push(("Wipe", Self { wipes: self.wipes + 1, ..self.with(at, Store::default()) }));
        }
        let Some((position, content)) = store.writing else { return self.idle_steps(at, steps) };
        let stopped = self.with(at, Store { writing: None, ..store.clone() });
        steps.push(("Crash", stopped.clone()));
        if store.cursor.covers(position) {
            steps.push(("Finish", stopped));
        } else {
            let rows = [&store.rows[..], &[content]].concat();
            steps.push(("Write", self.with(at, Store { rows, cursor: position, ..store.clone() })));
        }
    }
}

fn int(number: u64) -> Value {
    Value::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

impl World for Accounting {
    fn view(&self) -> State {
        let by_store =
            |value: fn(&Store) -> Value| Value::Seq(self.stores.iter().map(value).collect());
        let rows =
            |store: &Store| Value::Seq(store.rows.iter().map(|row| int((*row).into())).collect());
        let variables = [
            ("last", int(self.window().last)),
            ("trimmed", int(self.window().trimmed)),
            ("proposed", int(self.proposed)),
            ("rows", by_store(rows)),
            ("cursor", by_store(|store| int(store.cursor.sequence))),
            ("writing", by_store(|store| int(store.writing.map_or(0, |(at, _)| at.sequence)))),
            ("wipes", int(self.wipes)),
        ];
        variables.into_iter().map(|(name, value)| (String::from(name), value)).collect()
    }

    fn hidden(&self) -> Vec<u16> {
        Vec::new()
    }

    fn steps(&self) -> Steps {
        let mut steps = Vec::new();
        self.leader_steps(&mut steps);
        for at in 0..self.stores.len() {
            self.store_steps(at, &mut steps);
        }
        steps
    }
}
