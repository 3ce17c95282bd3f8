//! Checks that all stores have the same content, and that each change took effect once.

use super::{each_store, last_audits};
use crate::oracle::Oracle;
use crate::world::Nanos;
use crate::world::history::{Audit, History};

/// Every store answers with the same jobs, associations, events and transactions, and has logged
/// each account's modification once.
pub(in crate::oracle) struct StoresAgree;

fn compare(audit: &Audit, host: &str, first: &Audit) -> Result<(), String> {
    let mut kinds = audit.digests.iter().zip(&first.digests);
    if let Some(((kind, _), _)) = kinds.find(|(own, other)| own != other) {
        return Err(format!("its {kind} differ from those on {host}"));
    }
    let mut modified: Vec<&String> = audit.modified_accounts.iter().collect();
    modified.sort();
    let twice = modified.windows(2).find(|pair| pair[0] == pair[1]);
    twice.map_or(Ok(()), |pair| Err(format!("account {} was modified twice", pair[0])))
}

impl Oracle for StoresAgree {
    const NAME: &'static str = "stores_agree";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let first = last_audits(history).and_then(|(_, audits)| audits.first());
        each_store(history, |_, audit| match first {
            Some((host, Some(first))) => compare(audit, host, first),
            Some((_, None)) | None => Ok(()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::HistoryBuilder;
    use crate::world::history::Effect;

    #[test]
    fn detects_differing_silent_and_repeating_stores() {
        let store = |digest, modified| Audit {
            digests: vec![("jobs", digest)],
            modified_accounts: vec!["a".into(); modified],
            ..Audit::default()
        };
        let verdict = |second| {
            let audits = vec![("c1".into(), Some(store(1, 1))), ("c2".into(), second)];
            HistoryBuilder::new().then(Effect::Audited(audits)).verdict::<StoresAgree>()
        };
        assert_eq!(verdict(Some(store(1, 1))), "fine");
        assert_eq!(verdict(Some(store(2, 1))), "the store on c2: its jobs differ from those on c1");
        assert_eq!(verdict(Some(store(1, 2))), "the store on c2: account a was modified twice");
        assert_eq!(verdict(None), "the store on c2: no answer");
    }
}
