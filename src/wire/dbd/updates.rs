//! Record updates pushed by the accounting daemon, and the controller's association cache.

use super::entities::{Association, Cluster, Federation, Qos, Resource, Tres, User, WcKey};
use super::usage::{AssociationWithUsage, DbdStats, QosWithUsage};
use crate::encoding::codec::Flag8;
use crate::{DecodeError, Gen, List, Reader, Release, Schema, Visitor, Wire, Writer, names};

/// Changes of accounting records. 10001.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct AccountingUpdate {
    /// One element for each kind of change.
    pub updates: Vec<Update>,
}

/// The records that a controller holds. 2044.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct AssocMgrInfo {
    /// TRES names, in the order used by the usage arrays.
    pub tres_names: Vec<String>,
    /// Associations.
    pub assocs: Vec<AssociationWithUsage>,
    /// QOS records.
    pub qos: Vec<QosWithUsage>,
    /// Users.
    pub users: Vec<User>,
}

/// Redirects a client. 8003.
#[derive(Clone, Debug, PartialEq, Wire)]
pub struct Reroute {
    /// The cluster to contact.
    #[wire(as_ = Flag8)]
    pub working_cluster_rec: Option<Cluster>,
    /// The step manager node to contact.
    #[wire(since = V24_05)]
    pub stepmgr: Option<String>,
}

/// Values of `Update::kind`.
pub mod update_kinds {
    /// Users were added.
    pub const ADD_USER: u16 = 1;
    /// Associations were added.
    pub const ADD_ASSOC: u16 = 2;
    /// Users became coordinators.
    pub const ADD_COORD: u16 = 3;
    /// Users changed.
    pub const MODIFY_USER: u16 = 4;
    /// Associations changed.
    pub const MODIFY_ASSOC: u16 = 5;
    /// Users were removed.
    pub const REMOVE_USER: u16 = 6;
    /// Associations were removed.
    pub const REMOVE_ASSOC: u16 = 7;
    /// Users are no longer coordinators.
    pub const REMOVE_COORD: u16 = 8;
    /// QOS records were added.
    pub const ADD_QOS: u16 = 9;
    /// QOS records were removed.
    pub const REMOVE_QOS: u16 = 10;
    /// QOS records changed.
    pub const MODIFY_QOS: u16 = 11;
    /// WCKeys were added.
    pub const ADD_WCKEY: u16 = 12;
    /// WCKeys were removed.
    pub const REMOVE_WCKEY: u16 = 13;
    /// WCKeys changed.
    pub const MODIFY_WCKEY: u16 = 14;
    /// The cluster was added.
    pub const ADD_CLUSTER: u16 = 15;
    /// The cluster was removed.
    pub const REMOVE_CLUSTER: u16 = 16;
    /// Association usage was reset.
    pub const REMOVE_ASSOC_USAGE: u16 = 17;
    /// Licenses were added.
    pub const ADD_RES: u16 = 18;
    /// Licenses were removed.
    pub const REMOVE_RES: u16 = 19;
    /// Licenses changed.
    pub const MODIFY_RES: u16 = 20;
    /// QOS usage changed; up to 23.02, it was reset.
    pub const UPDATE_QOS_USAGE: u16 = 21;
    /// TRES records were added.
    pub const ADD_TRES: u16 = 22;
    /// Federations changed.
    pub const UPDATE_FEDS: u16 = 23;
}

/// The records of an [`Update`].
#[derive(Clone, Debug, PartialEq)]
pub enum Updated {
    /// No records and no count.
    Nothing,
    /// Users.
    Users(List<User>),
    /// Associations.
    Associations(List<Association>),
    /// QOS records.
    Qos(List<Qos>),
    /// QOS records with usage.
    QosWithUsage(List<QosWithUsage>),
    /// WCKeys.
    WcKeys(List<WcKey>),
    /// Licenses.
    Resources(List<Resource>),
    /// TRES records.
    Tres(List<Tres>),
    /// Federations.
    Federations(List<Federation>),
    /// The daemon's statistics.
    Stats(List<DbdStats>),
}

/// One kind of change and the records it is about.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// See `update_kinds`; or 1490 for statistics.
    pub kind: u16,
    /// The records, which must be of the kind's type.
    pub records: Updated,
}

/// Returns the empty record list for an update kind; `None` if the kind is unknown.
fn empty(kind: u16, release: Release) -> Option<Updated> {
    use update_kinds as k;
    Some(match kind {
        k::ADD_USER | k::MODIFY_USER | k::REMOVE_USER | k::ADD_COORD | k::REMOVE_COORD => {
            Updated::Users(None)
        }
        k::ADD_ASSOC | k::MODIFY_ASSOC | k::REMOVE_ASSOC | k::REMOVE_ASSOC_USAGE => {
            Updated::Associations(None)
        }
        k::ADD_QOS | k::MODIFY_QOS | k::REMOVE_QOS => Updated::Qos(None),
        k::UPDATE_QOS_USAGE if release < Release::V23_11 => Updated::Qos(None),
        k::UPDATE_QOS_USAGE => Updated::QosWithUsage(None),
        k::ADD_WCKEY | k::MODIFY_WCKEY | k::REMOVE_WCKEY => Updated::WcKeys(None),
        k::ADD_CLUSTER | k::REMOVE_CLUSTER => Updated::Nothing,
        k::ADD_RES | k::MODIFY_RES | k::REMOVE_RES => Updated::Resources(None),
        k::ADD_TRES => Updated::Tres(None),
        k::UPDATE_FEDS => Updated::Federations(None),
        names::DBD_GOT_STATS => Updated::Stats(None),
        _ => return None,
    })
}

/// Runs an expression with the list inside, whatever its type.
macro_rules! with_list {
    ($records:expr, $list:ident => $do:expr, $nothing:expr) => {
        match $records {
            Updated::Nothing => $nothing,
            Updated::Users($list) => $do,
            Updated::Associations($list) => $do,
            Updated::Qos($list) => $do,
            Updated::QosWithUsage($list) => $do,
            Updated::WcKeys($list) => $do,
            Updated::Resources($list) => $do,
            Updated::Tres($list) => $do,
            Updated::Federations($list) => $do,
            Updated::Stats($list) => $do,
        }
    };
}

impl Update {
    /// A change and its records, which must be of the type that the kind carries in every release
    /// that it is sent to.
    pub const fn new(kind: u16, records: Updated) -> Self {
        Self { kind, records }
    }
}

impl Default for Update {
    fn default() -> Self {
        Self::new(update_kinds::ADD_CLUSTER, Updated::Nothing)
    }
}

impl Wire for Update {
    const KIND: &'static str = "update";

    fn encode(&self, w: &mut Writer) {
        w.u16(self.kind);
        with_list!(&self.records, list => list.encode(w), ());
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let kind = r.field("kind")?;
        let Some(mut records) = empty(kind, r.release()) else {
            return Err(r.invalid("an unknown kind of accounting update"));
        };
        r.begin("records");
        with_list!(&mut records, list => *list = Wire::decode(r)?, ());
        if r.is_traced() {
            r.end(&|v| with_list!(&records, list => list.view(v), v.null()));
        }
        Ok(Self { kind, records })
    }

    fn view(&self, v: &mut dyn Visitor) {
        v.record_begin("Update");
        v.field("kind");
        v.unsigned(u64::from(self.kind));
        v.field("records");
        with_list!(&self.records, list => list.view(v), v.null());
        v.record_end();
    }

    fn sample(g: &mut Gen) -> Self {
        let last = u64::from(update_kinds::UPDATE_FEDS);
        let kind = match u16::try_from(g.below(last + 1)).expect("few kinds") {
            0 => names::DBD_GOT_STATS,
            kind => kind,
        };
        let mut records = empty(kind, g.release()).expect("every kind up to the last is known");
        with_list!(&mut records, list => *list = Wire::sample(g), ());
        Self { kind, records }
    }

    /// Record layouts are covered by the other accounting messages that carry them.
    fn schema(_: Release, s: &mut Schema) {
        for (name, kind) in [("kind", "u16"), ("count, unless of a cluster", "u32")] {
            s.enter(name);
            s.kind(kind);
            s.leave();
        }
    }
}
