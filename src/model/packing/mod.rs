//! Stores scripts and environments as their differences from earlier ones of the same user.
//!
//! ```text
//! leader    Submit -- Cluster::pack --> Submit with a packed batch, its new texts and its bases
//! apply     stores the new texts, then applies the submission with its packed batch
//! launch    Cluster::script_of, Cluster::environment_of
//! ```
//!
//! Only the leader searches for a base, so the search may change without a cluster version.
//! `apply` treats a packed [`Batch`] like any other. See docs/decisions/snapshots.md.

mod delta;
mod format;
mod packer;
#[cfg(test)]
pub(crate) mod tests;
mod texts;

use std::borrow::Cow;
use std::sync::Arc;

use flurm_base::spill::SpillStore;
use serde::{Deserialize, Serialize};

pub(crate) use self::format::PackedBatch;
use self::format::{Body, Packed};
pub(crate) use self::packer::Packer;
pub(crate) use self::texts::{Text, TextKey, Texts};
use crate::{
    Applied, Batch, CLUSTER_VERSION_PACKING, Cluster, Command, FederationAct, JobSpec, Notice,
    Offered, Operation, Reply,
};

/// Ends each entry of an environment that is stored as one text.
const ENTRY_END: char = '\0';

/// The texts to which the batches of a [`Command`] refer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommandTexts {
    /// Texts to store, with the UID of their owner.
    pub(crate) new: Vec<(u32, String)>,
    /// Texts that must be stored already.
    pub(crate) required: Vec<TextKey>,
}

impl CommandTexts {
    pub(crate) fn is_empty(&self) -> bool {
        self.new.is_empty() && self.required.is_empty()
    }
}

/// Whether [`Cluster::pack`] may refer to the texts of earlier jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// It may. The command gets [`Reply::Stale`] if such a text is freed before it is applied.
    Incremental,
    /// The command carries all of its texts.
    SelfContained,
}

impl Command {
    /// Whether this command refers to texts that it does not carry.
    pub fn requires_texts(&self) -> bool {
        !self.texts.required.is_empty()
    }
}

impl Operation {
    fn may_add_batches(&self) -> bool {
        match self {
            Self::OfFederation { act } => matches!(**act, FederationAct::Receive { .. }),
            Self::Submit { .. } | Self::SubmitHet { .. } | Self::SetCrontab { .. } => true,
            _ => false,
        }
    }

    /// The specs of the batch jobs that this operation adds.
    fn added_specs(&mut self) -> Vec<&mut JobSpec> {
        match self {
            Self::Submit { spec, .. } => vec![spec],
            Self::SubmitHet { specs, .. } | Self::SetCrontab { specs, .. } => {
                specs.iter_mut().collect()
            }
            Self::OfFederation { act } => match &mut **act {
                FederationAct::Receive { batch, .. } => {
                    batch.entries.iter_mut().filter_map(|it| admitted(&mut it.notice)).collect()
                }
                _ => Vec::new(),
            },
            _ => Vec::new(),
        }
    }
}

fn admitted(notice: &mut Notice) -> Option<&mut JobSpec> {
    let Notice::Offer(offer) = notice else { return None };
    if let Offered::Admitted(spec) = &mut offer.job { Some(spec) } else { None }
}

impl Cluster {
    /// Returns a packed command with the effect of `command`, or `None` if that has no script
    /// and environment worth packing or the cluster version is too low.
    pub fn pack(&self, command: &Command, packing: Packing) -> Option<Command> {
        if self.version() < CLUSTER_VERSION_PACKING || !command.operation.may_add_batches() {
            return None;
        }
        let (mut command, mut packer) = (command.clone(), Packer::new(self, packing));
        let specs = command.operation.added_specs().into_iter();
        let count = specs.map(|spec| usize::from(packer.pack(spec))).sum::<usize>();
        (count > 0).then(|| Command { texts: packer.into_texts(), ..command })
    }

    /// Runs `apply` while the texts of its command are stored.
    pub(crate) fn with_texts(
        &mut self,
        texts: &CommandTexts,
        apply: impl FnOnce(&mut Self) -> Applied,
    ) -> Applied {
        if texts.is_empty() {
            return apply(self);
        }
        let unchanged = |reply| Applied { reply, events: Vec::new() };
        if let Err(refusal) = self.require_version(CLUSTER_VERSION_PACKING, "a packed job") {
            return unchanged(Reply::Refused(refusal));
        }
        let stored = self.jobs.texts_mut();
        if !texts.required.iter().all(|key| stored.contains(key)) {
            return unchanged(Reply::Stale);
        }
        // The command holds its texts, because it may remove jobs before it adds its own.
        let mut held = texts.required.clone();
        held.extend(texts.new.iter().map(|(uid, text)| stored.insert(*uid, text)));
        held.iter().for_each(|key| stored.acquire(key));
        let applied = apply(self);
        held.iter().for_each(|key| self.jobs.texts_mut().release(key));
        applied
    }

    /// Lets this state and its later versions move new texts out of memory.
    pub fn spill_to(&mut self, store: Arc<dyn SpillStore>) {
        self.jobs.texts_mut().spill_to(store);
    }

    /// The script of one of this cluster's jobs; `None` for an allocation.
    pub fn script_of<'a>(&self, spec: &'a JobSpec) -> Option<Cow<'a, str>> {
        Some(self.jobs.texts().script(spec.uid, spec.batch.as_ref()?))
    }

    /// The submitted environment of one of this cluster's jobs; empty for an allocation.
    pub fn environment_of<'a>(&self, spec: &'a JobSpec) -> Cow<'a, [String]> {
        let of = |batch: &'a Arc<Batch>| self.jobs.texts().environment(spec.uid, batch);
        spec.batch.as_ref().map(of).unwrap_or_default()
    }

    /// The batch of one of this cluster's jobs, as it was submitted.
    pub fn batch_of(&self, spec: &JobSpec) -> Option<Arc<Batch>> {
        self.jobs.texts().unpacked(spec)
    }
}

impl Texts {
    /// Returns `None` for a batch of another cluster.
    fn expand(&self, uid: u32, packed: Packed<'_>) -> Option<String> {
        let read = |id| self.get(&TextKey { uid, id }).map(Text::read);
        let body = match packed.body {
            Body::Inline(text) => Cow::Borrowed(text),
            Body::Stored(id) => read(id)?,
        };
        match packed.base {
            Some(id) => delta::decode(&read(id)?, &body),
            None => Some(body.into_owned()),
        }
    }

    fn script<'a>(&self, uid: u32, batch: &'a Batch) -> Cow<'a, str> {
        let expanded = PackedBatch::of(batch).and_then(|it| self.expand(uid, it.script));
        expanded.map_or(Cow::Borrowed(&batch.script), Cow::Owned)
    }

    fn environment<'a>(&self, uid: u32, batch: &'a Batch) -> Cow<'a, [String]> {
        match PackedBatch::of(batch).and_then(|it| self.expand(uid, it.environment)) {
            Some(text) => text.split_terminator(ENTRY_END).map(str::to_owned).collect(),
            None => Cow::Borrowed(&batch.environment),
        }
    }

    pub(crate) fn unpacked(&self, spec: &JobSpec) -> Option<Arc<Batch>> {
        let batch = spec.batch.as_ref()?;
        if PackedBatch::of(batch).is_none() {
            return Some(Arc::clone(batch));
        }
        Some(Arc::new(Batch {
            script: self.script(spec.uid, batch).into_owned(),
            argv: batch.argv.clone(),
            environment: self.environment(spec.uid, batch).into_owned().into(),
            spank_environment: batch.spank_environment.clone(),
        }))
    }
}
