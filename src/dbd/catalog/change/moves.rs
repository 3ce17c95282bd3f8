//! Moves of accounts to another parent.

use flurm_wire::{Errno, Release};

use super::add_associations::check_depth;
use super::{Edit, require};
use crate::Refusal;

/// The effect of a request's parent on one selected association.
pub(super) enum Move {
    Proceeds,
    /// It has that parent already, and takes none of the request's values.
    Skips,
    /// The parent is invalid. The reply ends with this line.
    Stops(String),
}

fn missing(parent: &str, cluster: &str) -> String {
    format!("Parent account {parent} doesn't exist on cluster {cluster}")
}

fn descendant(parent: &str, account: &str, cluster: &str) -> String {
    format!(
        "Requested parent account {parent} is a child of {account} on cluster {cluster}. \
         Please re-parent {parent} before using it as a parent."
    )
}

impl Edit<'_> {
    /// slurmdbd 26.05 reports an invalid parent among the changes. Older clients get the refusals of
    /// [`Self::move_account`].
    pub(super) fn check_move(
        &self,
        cluster: &str,
        id: u32,
        parent: Option<&str>,
    ) -> Result<Move, Refusal> {
        let tree = self.catalog.trees.get(cluster).filter(|_| self.follows_26_05());
        let Some((tree, parent)) = tree.zip(parent) else { return Ok(Move::Proceeds) };
        let account = tree.get(id).filter(|it| it.user.is_empty());
        let Some((it, above)) = account.and_then(|it| Some((it, tree.get(it.parent)?))) else {
            return Ok(Move::Proceeds);
        };
        require(self.manages(parent) && self.manages(&above.account))?;
        Ok(match tree.account(parent) {
            None => Move::Stops(missing(parent, cluster)),
            Some(target) if target == it.parent && !self.has_corrected_rules() => Move::Skips,
            Some(target) if tree.ancestry(target).any(|(ancestor, _)| ancestor == id) => {
                Move::Stops(descendant(parent, &it.account, cluster))
            }
            Some(_) => Move::Proceeds,
        })
    }

    /// Returns whether the account moved.
    pub(super) fn move_account(
        &mut self,
        cluster: &str,
        id: u32,
        parent: &str,
    ) -> Result<bool, Refusal> {
        require(self.manages(parent))?;
        let refused = |text| Err(Refusal::new(Errno::ESLURM_INVALID_PARENT_ACCOUNT, text));
        let release = self.release();
        let tree = self.catalog.tree_mut(cluster);
        let Some(target) = tree.account(parent) else {
            return refused(missing(parent, cluster));
        };
        let Some(it) =
            tree.get(id).filter(|it| it.parent != 0 && it.parent != target && id != target)
        else {
            return Ok(false);
        };
        let (former, account) = (it.parent, &it.account);
        if tree.ancestry(target).any(|(ancestor, _)| ancestor == id) {
            if release >= Release::V24_11 {
                return refused(descendant(parent, account, cluster));
            }
            // Earlier releases first give the descendant the account's place.
            tree.update(target, |it| it.parent = former);
        }
        let depth = |id| tree.ancestry(id).count();
        let moved = tree.subtree(id, true);
        let height = moved.last().map_or(0, |deepest| depth(*deepest).saturating_sub(depth(id)));
        // The reply sorts them by their new lineage.
        self.meter.charge(moved.len() * tree.lineage(target).len())?;
        check_depth(depth(target) + 1 + height)?;
        tree.update(id, |it| it.parent = target);
        Ok(true)
    }
}
