//! Writes: everything that changes a store, in a form that can be replicated.

use flurm_base::{Time, codec};
use flurm_conf::associations::{Associations, Rights};
use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::RegisterController;
use flurm_wire::{DbdMessage, Errno, Registry, Release};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::cost::{Allowance, Meter};
use crate::history::archive::{self, Edit};
use crate::{Caller, Catalog, Context, Refusal, Rules, Settings, history};

/// The first byte of encoded writes. It follows the state format, because an import holds types of
/// the replicated state.
const FORMAT: u8 = 14;

/// Messages that are serialized in the wire format of `release`.
#[derive(Clone, Debug, PartialEq)]
pub struct Messages {
    /// The release that they came in.
    pub release: Release,
    /// The messages.
    pub list: Vec<DbdMessage>,
}

#[derive(Serialize, Deserialize)]
struct Encoded(u16, #[serde(with = "codec::bytes")] Vec<u8>);

impl Serialize for Messages {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let encode =
            |message: &DbdMessage| Encoded(message.msg_type(), message.to_bytes(self.release));
        let list: Vec<Encoded> = self.list.iter().map(encode).collect();
        (self.release.version(), list).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Messages {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::Error;
        let (version, list) = <(u16, Vec<Encoded>)>::deserialize(deserializer)?;
        let release = Release::from_version(version)
            .ok_or_else(|| Error::custom("unknown protocol version"))?;
        let decode = |Encoded(msg_type, body)| {
            DbdMessage::decode(msg_type, release, &body).map_err(Error::custom)
        };
        Ok(Self { release, list: list.into_iter().map(decode).collect::<Result<_, _>>()? })
    }
}

/// The kinds of write.
#[derive(Clone, Serialize, Deserialize)]
pub enum Operation {
    /// A transaction of sacctmgr: all its requests take effect, or none.
    Commit(Messages),
    /// Reports of a controller.
    Records(Messages),
    /// A controller's registration.
    Register {
        /// Its address; empty if the server supplies it with each reply.
        host: String,
        /// Its port.
        port: u16,
        /// Its `CLUSTER_FLAG_*` bits.
        flags: u32,
        /// The ID that it proposes for a new cluster; 0 for none.
        cluster_id: u32,
        /// Whether it is a `flurmctld`. Only flurmdbd sets this, and it stores no writes.
        #[serde(skip)]
        can_federate: bool,
    },
    /// The content of associations.conf; `None` if it was removed.
    Import(Option<Box<(Associations, Rights)>>),
    /// Rows that are purged or loaded from an archive.
    Archive(Edit),
    /// Like [`Self::Commit`], within the caller's [allowance](crate::cost). Embedded stores get it
    /// from cluster version 21 on.
    MeteredCommit(Messages),
    /// Like [`Self::MeteredCommit`], with [`Rules::Revised`]. Embedded stores get it from cluster
    /// version 22 on.
    RevisedCommit(Messages),
    /// Likewise with [`Rules::Corrected`], from cluster version 28 on.
    CorrectedCommit(Messages),
}

impl Operation {
    /// Whether it is charged to an allowance, and the store records its outcome.
    pub const fn is_metered(&self) -> bool {
        matches!(self, Self::MeteredCommit(_) | Self::RevisedCommit(_) | Self::CorrectedCommit(_))
    }

    /// The requests, if this is a transaction of sacctmgr.
    pub fn requests(&self) -> Option<&[DbdMessage]> {
        match self {
            Self::Commit(requests)
            | Self::MeteredCommit(requests)
            | Self::RevisedCommit(requests)
            | Self::CorrectedCommit(requests) => Some(&requests.list),
            Self::Records(_) | Self::Register { .. } | Self::Import(_) | Self::Archive(_) => None,
        }
    }
}

/// An operation with everything that its effect depends on.
#[derive(Clone, Serialize, Deserialize)]
pub struct Write {
    /// Set if the write may be proposed twice; it then takes effect once.
    pub key: Option<[u8; 16]>,
    /// The user who asked for it.
    pub caller: Caller,
    /// When.
    pub at: Time,
    /// The settings of the server that took it; `None` uses those of each store.
    pub settings: Option<Box<Settings>>,
    /// The operation.
    pub operation: Operation,
}

/// The replies to the messages of [`Operation::Records`], or the refusal of a write.
pub type Outcome = Result<Vec<DbdMessage>, Refusal>;

/// Serializes writes, or a value that contains them.
pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![FORMAT];
    codec::encode_into(value, &mut bytes);
    bytes
}

/// The inverse of [`encode`].
pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, StoreError> {
    match bytes.split_first() {
        Some((&FORMAT, body)) => codec::decode_version(FORMAT, body)
            .map_err(|error| StoreError::Unreadable(error.to_string())),
        _ => {
            Err(StoreError::Unreadable("a write has an unknown format; upgrade this daemon".into()))
        }
    }
}

/// Separates a failure of the store, which must abort the transaction, from a refusal.
fn split<T>(result: Result<T, Refusal>) -> Result<Result<T, Refusal>, StoreError> {
    match result {
        Err(Refusal::Store(error)) => Err(error),
        other => Ok(other),
    }
}

impl Write {
    /// A write by a daemon on behalf of `cluster`.
    pub fn of_daemon(cluster: &str, at: Time, operation: Operation) -> Self {
        Self { key: None, caller: Caller::daemon(cluster), at, settings: None, operation }
    }

    /// Applies the write. A refused one changes only allowances. The caller saves `catalog`.
    pub fn apply(
        &self,
        settings: &Settings,
        catalog: &mut Catalog,
        tx: &mut dyn Tx,
    ) -> Result<Outcome, StoreError> {
        let carried = self
            .settings
            .as_deref()
            .map(|own| Settings { zone: settings.zone.clone(), ..own.clone() });
        let settings = carried.as_ref().unwrap_or(settings);
        let cx = &Context { caller: &self.caller, settings, now: self.at };
        match &self.operation {
            Operation::Records(messages) => {
                return history::record(cx, catalog, tx, &messages.list).map(Ok);
            }
            Operation::Commit(requests) => {
                let result = commit(
                    cx,
                    catalog,
                    tx,
                    &requests.list,
                    &mut Meter::unlimited(),
                    Rules::Original,
                );
                return split(result.map(|()| Vec::new()));
            }
            Operation::MeteredCommit(requests) => {
                return metered_commit(cx, catalog, tx, requests, Rules::Original);
            }
            Operation::RevisedCommit(requests) => {
                return metered_commit(cx, catalog, tx, requests, Rules::Revised);
            }
            Operation::CorrectedCommit(requests) => {
                return metered_commit(cx, catalog, tx, requests, Rules::Corrected);
            }
            Operation::Register { host, port, flags, cluster_id, can_federate } => {
                let request = RegisterController {
                    dimensions: 1,
                    flags: *flags,
                    port: *port,
                    cluster_id: *cluster_id,
                    ..Default::default()
                };
                if let Err(refusal) =
                    catalog.check_registration(&self.caller.cluster, *can_federate)
                {
                    return Ok(Err(refusal));
                }
                catalog.register(cx, host, &request, *can_federate);
            }
            Operation::Import(file) => {
                let file = file
                    .as_deref()
                    .map(|(file, rights)| Associations { rights: rights.clone(), ..file.clone() });
                catalog.import(cx, &self.caller.cluster, file.as_ref());
            }
            Operation::Archive(edit) => archive::apply(tx, edit)?,
        }
        Ok(Ok(Vec::new()))
    }
}

/// Commits, and deducts the cost. The requests are in the log even if they are refused.
fn metered_commit(
    cx: &Context<'_>,
    catalog: &mut Catalog,
    tx: &mut dyn Tx,
    Messages { release, list }: &Messages,
    rules: Rules,
) -> Result<Outcome, StoreError> {
    let allowance = Allowance::load(cx, catalog, tx)?;
    let logged = allowance.request_price(list.iter().map(|it| it.to_bytes(*release).len()).sum());
    let meter = &mut allowance.meter(0, 0);
    let result =
        split(meter.charge(logged).and_then(|()| commit(cx, catalog, tx, list, meter, rules)))?;
    allowance.deduct(tx, if result.is_ok() { meter.spent() } else { logged })?;
    Ok(result.map(|()| Vec::new()))
}

/// Repeats the requests of a transaction on the current state. Another transaction may have
/// committed since the client saw their replies, so each is validated before anything is written.
fn commit(
    cx: &Context<'_>,
    catalog: &mut Catalog,
    tx: &mut dyn Tx,
    requests: &[DbdMessage],
    meter: &mut Meter,
    rules: Rules,
) -> Result<(), Refusal> {
    let mut changed = catalog.clone();
    let (mut transactions, mut of_history) = (Vec::new(), Vec::new());
    for request in requests {
        if let Some(result) = changed.change_metered(cx, tx, request, meter, rules) {
            transactions.extend(result?.transactions);
            continue;
        }
        let unknown = || Refusal::new(Errno::SLURM_UNEXPECTED_MSG_ERROR, "not a change");
        let before = meter.spent();
        history::change_metered(cx, &changed, tx, request, false, meter).ok_or_else(unknown)??;
        of_history.push((request, meter.spent() - before));
    }
    if meter.is_limited() {
        meter.charge(changed.derived_growth(catalog))?;
    }
    for (request, estimate) in of_history {
        // An earlier request may have left this one nothing to do, or more than it can pay for.
        meter.refund(estimate);
        let result = history::change_metered(cx, &changed, tx, request, true, meter);
        if let Some(Err(Refusal::Store(error))) = result {
            return Err(error.into());
        }
    }
    history::log_transactions(tx, transactions)?;
    *catalog = changed;
    Ok(())
}
