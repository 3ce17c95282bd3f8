//! Requests that change the catalog: permissions, replies and the transaction log.

mod accounts;
mod add_associations;
mod clusters;
mod erasure;
mod federations;
mod modify_associations;
mod moves;
mod qos;
mod removal;
mod reply;
mod resources;
mod users;
mod wckeys;

use std::collections::BTreeSet;

use flurm_store::Tx;
use flurm_wire::dbd::Transaction;
use flurm_wire::{DbdMessage, Errno, List, Release, UnixTime};

use super::entities::Association;
use super::filter::Wanted;
use super::{Catalog, Changed, present};
use crate::context::{denied, items, no_change};
use crate::cost::{Meter, ROW_BYTES};
use crate::{Context, Refusal, Rules};

/// Maximum length in bytes of a name. slurmdbd's columns hold 255.
pub(super) const NAME_MAX: usize = 255;
/// Maximum length in bytes of a description, organization or comment.
const TEXT_MAX: usize = 65_535;
/// Maximum number of associations or wckeys that one request names.
const COMBINATIONS_MAX: usize = 1_000_000;

/// One request, applied to a clone of the catalog.
struct Edit<'a> {
    catalog: Catalog,
    cx: &'a Context<'a>,
    tx: &'a mut dyn Tx,
    meter: &'a mut Meter,
    rules: Rules,
    /// The caller's rights before the request.
    is_operator: bool,
    is_administrator: bool,
    /// Empty for an operator.
    coordinated: BTreeSet<String>,
    /// The text of the reply to a `*_COND` request.
    report: String,
    log: Vec<Transaction>,
}

/// The result of a request that was not refused.
enum Reply {
    Done,
    /// The entities that were changed or removed.
    List(Vec<String>),
    /// A removal that active jobs or default accounts prevent, with the lines for the client.
    Blocked(Errno, Vec<String>),
}

type Outcome = Result<Reply, Refusal>;

impl Catalog {
    /// Applies a request that adds, modifies or removes entities; `None` for other requests.
    ///
    /// The result depends only on the arguments and the catalog. `tx` is only read, for active
    /// jobs. The catalog changes only if the result has transactions.
    pub fn change(
        &mut self,
        cx: &Context<'_>,
        tx: &mut dyn Tx,
        request: &DbdMessage,
    ) -> Option<Result<Changed, Refusal>> {
        self.change_metered(cx, tx, request, &mut Meter::unlimited(), Rules::Original)
    }

    /// Like [`Self::change`], but stops as soon as the request has cost more than `meter` allows.
    pub(crate) fn change_metered(
        &mut self,
        cx: &Context<'_>,
        tx: &mut dyn Tx,
        request: &DbdMessage,
        meter: &mut Meter,
        rules: Rules,
    ) -> Option<Result<Changed, Refusal>> {
        let apply = handler(request)?;
        let free = &mut Meter::unlimited();
        let is_operator = self.is_operator(cx.caller);
        let coordinates = !is_operator && !cx.settings.disable_coordinators;
        let mut edit = Edit {
            catalog: self.clone(),
            cx,
            tx,
            meter: if flurm_base::planted::is("dbd_does_not_charge_entities") {
                free
            } else {
                meter
            },
            rules,
            is_operator,
            is_administrator: self.is_administrator(cx.caller),
            coordinated: if coordinates {
                self.coordinated_accounts(cx.caller)
            } else {
                BTreeSet::new()
            },
            report: String::new(),
            log: Vec::new(),
        };
        let outcome = self.check_file(request).and_then(|()| apply(&mut edit));
        Some(edit.reply(request, outcome).and_then(|reply| {
            if !edit.log.is_empty() {
                // A renamed user is not a new one.
                if edit.has_revised_rules() && !matches!(request, DbdMessage::DbdModifyUsers(_)) {
                    edit.update_lifetimes(self)?;
                }
                *self = edit.catalog;
            }
            Ok(Changed { reply, transactions: edit.log })
        }))
    }

    fn check_file(&self, request: &DbdMessage) -> Result<(), Refusal> {
        if !self.header.mirrors_file || matches!(request, DbdMessage::DbdAddTres(_)) {
            return Ok(());
        }
        let text = "Accounts, users and QOS are defined by associations.conf. Edit that file, or \
                    remove it to manage them with sacctmgr; then run `scontrol reconfigure`";
        Err(Refusal::new(Errno::ESLURM_DISABLED, text))
    }
}

type Handler<'a> = Box<dyn FnOnce(&mut Edit<'_>) -> Outcome + 'a>;

fn handler(request: &DbdMessage) -> Option<Handler<'_>> {
    use DbdMessage as M;
    Some(match request {
        M::DbdAddAccounts(it) => Box::new(|edit| edit.add_accounts(items(&it.records))),
        M::DbdAddAccountsCond(it) => Box::new(|edit| edit.add_accounts_cond(&it.cond, &it.rec)),
        M::DbdModifyAccounts(it) => Box::new(|edit| edit.modify_accounts(&it.cond, &it.rec)),
        M::DbdRemoveAccounts(it) => Box::new(|edit| edit.remove_accounts(it)),
        M::DbdAddAccountCoords(it) => Box::new(|edit| edit.add_coordinators(it)),
        M::DbdRemoveAccountCoords(it) => Box::new(|edit| edit.remove_coordinators(it)),
        M::DbdAddAssocs(it) => Box::new(|edit| edit.add_associations(items(&it.records).iter())),
        M::DbdModifyAssocs(it) => {
            Box::new(|edit| edit.modify_associations(required(&it.cond)?, &it.rec))
        }
        M::DbdRemoveAssocs(it) => Box::new(|edit| edit.remove_associations(required(it)?)),
        M::DbdAddClusters(it) => Box::new(|edit| edit.add_clusters(items(&it.records))),
        M::DbdModifyClusters(it) => Box::new(|edit| edit.modify_clusters(&it.cond, &it.rec)),
        M::DbdRemoveClusters(it) => Box::new(|edit| edit.remove_clusters(it)),
        M::DbdAddQos(it) => Box::new(|edit| edit.add_qos(items(&it.records))),
        M::DbdModifyQos(it) => Box::new(|edit| edit.modify_qos(required(&it.cond)?, &it.rec)),
        M::DbdRemoveQos(it) => Box::new(|edit| edit.remove_qos(required(it)?)),
        M::DbdAddRes(it) => Box::new(|edit| edit.add_resources(items(&it.records))),
        M::DbdModifyRes(it) => Box::new(|edit| edit.modify_resources(&it.cond, &it.rec)),
        M::DbdRemoveRes(it) => Box::new(|edit| edit.remove_resources(it)),
        M::DbdAddTres(it) => Box::new(|edit| edit.add_tres(items(&it.records))),
        M::DbdAddUsers(it) => Box::new(|edit| edit.add_users(items(&it.records))),
        M::DbdAddUsersCond(it) => Box::new(|edit| edit.add_users_cond(&it.cond, &it.rec)),
        M::DbdModifyUsers(it) => Box::new(|edit| edit.modify_users(&it.cond, &it.rec)),
        M::DbdRemoveUsers(it) => Box::new(|edit| edit.remove_users(it)),
        M::DbdAddWckeys(it) => Box::new(|edit| edit.add_wckeys(items(&it.records).iter())),
        M::DbdRemoveWckeys(it) => Box::new(|edit| edit.remove_wckeys(it)),
        M::DbdAddFederations(it) => Box::new(|edit| edit.add_federations(items(&it.records))),
        M::DbdModifyFederations(it) => Box::new(|edit| edit.modify_federations(&it.cond, &it.rec)),
        M::DbdRemoveFederations(it) => Box::new(|edit| edit.remove_federations(it)),
        _ => return None,
    })
}

fn required<T>(cond: &Option<T>) -> Result<&T, Refusal> {
    cond.as_ref().ok_or_else(|| Refusal::new(Errno::SLURM_ERROR, "The request has no condition"))
}

fn require(is_permitted: bool) -> Result<(), Refusal> {
    if is_permitted { Ok(()) } else { Err(denied()) }
}

/// Validates the name of a new entity. A comma would split it in lists.
fn valid_name<'a>(kind: &str, name: Option<&'a str>) -> Result<&'a str, Refusal> {
    let name = name.unwrap_or_default();
    if name.is_empty()
        || name.len() > NAME_MAX
        || name.contains(|c: char| c == ',' || c.is_control())
    {
        let text = format!(
            "Invalid {kind} name: it needs 1 to {NAME_MAX} bytes, without commas or control characters"
        );
        return Err(Refusal::new(Errno::ESLURM_BAD_NAME, text));
    }
    Ok(name)
}

/// Sets a text that the request carries, and notes it for the transaction log.
fn set_text(
    name: &str,
    field: &mut String,
    new: &Option<String>,
    info: &mut Vec<String>,
) -> Result<(), Refusal> {
    let Some(new) = new else { return Ok(()) };
    if new.len() > TEXT_MAX {
        let text = format!("The {name} is longer than {TEXT_MAX} bytes");
        return Err(Refusal::new(Errno::SLURM_ERROR, text));
    }
    field.clone_from(new);
    info.push(format!("{name}='{new}'"));
    Ok(())
}

/// Refuses a request that names too many combinations of the lists with these lengths.
fn check_combinations(lengths: &[usize]) -> Result<(), Refusal> {
    if lengths.iter().fold(1_usize, |all, it| all.saturating_mul((*it).max(1))) <= COMBINATIONS_MAX
    {
        return Ok(());
    }
    let text = format!("One request may add at most {COMBINATIONS_MAX} associations or wckeys");
    Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, text))
}

/// Returns the names of an association as sacctmgr prints them, with the account padded to `width`.
fn line(cluster: &str, it: &Association, width: usize) -> String {
    let mut line = format!("C = {cluster:<10} A = {:<width$}", it.account);
    if !it.user.is_empty() {
        line += &format!(" U = {:<9}", it.user);
    }
    if !it.partition.is_empty() {
        line += &format!(" P = {}", it.partition);
    }
    line
}

/// Returns `(field='a' || field='b')`, the form of selections in slurmdbd's transaction log.
fn selection<T: std::fmt::Display>(field: &str, values: impl IntoIterator<Item = T>) -> String {
    let terms: Vec<String> = values.into_iter().map(|value| format!("{field}='{value}'")).collect();
    format!("({})", terms.join(" || "))
}

impl Edit<'_> {
    fn release(&self) -> Release {
        self.cx.caller.release()
    }

    fn has_revised_rules(&self) -> bool {
        self.rules >= Rules::Revised
    }

    /// Refuses a limit that would hold no job.
    fn check_tres_limits(&self, record: &impl super::limits::Limited) -> Result<(), Refusal> {
        let mut limits = super::entities::Limits::default();
        if self.has_corrected_rules() {
            limits.apply(record, &self.catalog)?;
        }
        let ids = limits.tres.values().flat_map(|counts| counts.keys());
        let mut names = ids.filter_map(|id| self.catalog.tres.get(id)).map(|it| it.full_name());
        match names.find(|name| !flurm_conf::associations::is_allocated_tres(name)) {
            None => Ok(()),
            Some(name) => {
                let text = format!("limits on the TRES {name} are not supported");
                Err(Refusal::new(Errno::ESLURM_INVALID_TRES, text))
            }
        }
    }

    fn has_corrected_rules(&self) -> bool {
        self.rules >= Rules::Corrected
    }

    /// Whether to answer as slurmdbd 26.05 where the clients up to 24.11 expect otherwise.
    fn follows_26_05(&self) -> bool {
        self.has_revised_rules() && self.release() > Release::V24_11
    }

    fn manages(&self, account: &str) -> bool {
        self.is_operator || self.coordinated.contains(account)
    }

    fn manages_any(&self) -> bool {
        self.is_operator || !self.coordinated.is_empty()
    }

    fn cluster_names(&self, wanted: &Wanted) -> Vec<String> {
        self.catalog.select_trees(wanted).into_iter().map(|(name, _)| name.to_owned()).collect()
    }

    /// Returns the stored name of a cluster that must exist.
    fn cluster(&self, name: Option<&str>) -> Result<String, Refusal> {
        let name = name.unwrap_or_default();
        self.cluster_names(&Wanted([name.to_ascii_lowercase()].into())).pop().ok_or_else(|| {
            let text = format!("Cluster '{name}' has not been added yet, please contact your admin before adding accounts to it");
            Refusal::new(Errno::ESLURM_INVALID_CLUSTER_NAME, text)
        })
    }

    /// Returns the clusters of a list, all of which must exist; all clusters for an empty list.
    fn clusters(&self, list: &List<String>) -> Result<Vec<String>, Refusal> {
        match items(list) {
            [] => Ok(self.catalog.cluster_names()),
            names => names.iter().map(|name| self.cluster(Some(name))).collect(),
        }
    }

    /// Returns [`line()`] for a user, and the account with its parent otherwise.
    fn place(&self, cluster: &str, id: u32, width: usize) -> String {
        let mut ancestry =
            self.catalog.trees.get(cluster).into_iter().flat_map(|it| it.ancestry(id));
        match (ancestry.next(), ancestry.next()) {
            (Some((_, it)), _) if !it.user.is_empty() => line(cluster, it, width),
            (Some((_, it)), Some((_, parent))) => {
                format!("{} of {}", line(cluster, it, 0), parent.account)
            }
            (Some((_, it)), None) => line(cluster, it, 0),
            (None, _) => String::new(),
        }
    }

    /// Appends to the transaction log, and returns the entry for further details.
    fn record(
        &mut self,
        action: u16,
        target: String,
        info: &[String],
    ) -> Result<&mut Transaction, Refusal> {
        let info = info.join(", ");
        // The details repeat the names in the target.
        self.meter.charge(ROW_BYTES + self.cx.caller.name.len() + 2 * target.len() + info.len())?;
        self.log.push(Transaction {
            action,
            actor_name: present(&self.cx.caller.name),
            timestamp: UnixTime(self.cx.now.secs()),
            where_query: Some(target),
            set_info: present(&info),
            ..Transaction::default()
        });
        Ok(self.log.last_mut().expect("an entry was appended"))
    }

    /// Logs a change of associations together with their accounts and users.
    fn record_associations(
        &mut self,
        action: u16,
        cluster: &str,
        ids: &[u32],
        info: &[String],
    ) -> Result<(), Refusal> {
        let tree = self.catalog.trees.get(cluster);
        let names = |name: fn(&Association) -> &str| {
            let all = ids.iter().filter_map(|id| tree?.get(*id)).map(name);
            let names: BTreeSet<&str> = all.filter(|it| !it.is_empty()).collect();
            present(&Vec::from_iter(names).join(","))
        };
        let (accounts, users) = (names(|it| &it.account), names(|it| &it.user));
        self.meter.charge(accounts.iter().chain(&users).map(String::len).sum())?;
        let terms: Vec<String> = ids.iter().map(|id| format!("id_assoc={id}")).collect();
        let entry = self.record(action, terms.join(" || "), info)?;
        (entry.clusters, entry.accts, entry.users) = (present(cluster), accounts, users);
        Ok(())
    }

    /// Ends a `*_COND` request, which is refused if it added nothing.
    fn finish_report(&self) -> Outcome {
        if !self.log.is_empty() {
            return Ok(Reply::Done);
        }
        let text = present(&self.report).unwrap_or("Request didn't affect anything\n".into());
        Err(Refusal::new(Errno::SLURM_NO_CHANGE_IN_DATA, text))
    }
}
