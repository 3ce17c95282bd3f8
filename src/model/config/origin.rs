//! Where the configuration came from: its files, and the name service's uids for its users.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Event, Reply};

/// Identifies the files of a configuration. Both fields are 0 in state of an older format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesStamp {
    /// Hash of the replicated settings, nodes and partitions that the files define.
    pub digest: u64,
    /// Increases each time files are applied, even identical ones.
    pub serial: u64,
}

impl Cluster {
    /// Records uids. Ignores users who have lost their associations since the lookup.
    pub(crate) fn users_found(
        &mut self,
        cx: &mut Context<'_>,
        uids: &BTreeMap<String, u32>,
    ) -> Reply {
        let accounting = &mut self.settings.accounting;
        let users = crate::user_names(&accounting.associations);
        let known = uids.iter().filter(|(name, _)| users.contains(name));
        accounting.uids.extend(known.map(|(name, uid)| (name.clone(), *uid)));
        self.reindex();
        self.updated.config = self.updated.config.max(cx.at);
        cx.events.push(Event::Configured);
        Reply::Done
    }
}
