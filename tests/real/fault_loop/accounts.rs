//! Accounts that `sacctmgr` adds and deletes.

use std::time::Duration;

use flurm_tests::{Cluster, Ran};

use super::client::{Dice, Violations, Workload, is_acknowledged, stores};

#[derive(Debug)]
struct Account {
    name: String,
    addition: Ran,
    deletion: Option<Ran>,
}

impl Account {
    /// Whether the account must exist; `None` if its last command failed.
    fn exists(&self) -> Option<bool> {
        let last = self.deletion.as_ref().unwrap_or(&self.addition);
        is_acknowledged(last).then_some(self.deletion.is_none())
    }
}

pub(super) struct Accounts {
    dice: Dice,
    all: Vec<Account>,
}

impl Accounts {
    pub(super) fn new(dice: Dice) -> Self {
        Self { dice, all: Vec::new() }
    }

    fn check_stores(&self, cluster: &Cluster, violations: &mut Violations) {
        let mut first = None;
        for (address, client) in stores(cluster) {
            let list =
                |what: &[&str]| client.run("sacctmgr", &[&["-nP", "list"], what].concat()).out;
            let accounts = list(&["account", "format=Account"]);
            let additions = list(&["transaction", "Action=Add Accounts", "format=Where"]);
            for account in &self.all {
                let count = |text: &str| text.lines().filter(|line| *line == account.name).count();
                let (listed, added) = (count(&accounts), count(&additions));
                let evidence = (&address, account, listed, added);
                let is_kept = account.exists().is_none_or(|exists| listed == usize::from(exists));
                violations.require("accounts_are_kept", is_kept, evidence);
                violations.require("commands_apply_once", (listed..=1).contains(&added), evidence);
            }
            let contents = (accounts, additions);
            let agrees = *first.get_or_insert_with(|| contents.clone()) == contents;
            violations.require("stores_agree", agrees, address);
        }
    }
}

impl Workload for Accounts {
    fn step(&mut self, cluster: &Cluster) -> Duration {
        let name = format!("a{}", self.all.len());
        let run = |verb| cluster.client().run("sacctmgr", &["-i", verb, "account", &name]);
        let addition = run("add");
        let deletes = self.dice.below(2) == 0 && is_acknowledged(&addition);
        let deletion = deletes.then(|| run("delete"));
        self.all.push(Account { name, addition, deletion });
        Duration::from_millis(300)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        violations.settle(|found| self.check_stores(cluster, found));
        let certain = self.all.iter().filter_map(Account::exists).count();
        violations.require("work_is_done", certain > 0, self.all.first());
        format!("{certain} of {} accounts changed", self.all.len())
    }
}
