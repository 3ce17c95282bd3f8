//! Limits on the lists of a request whose every entry is compared with every row, or costs a scan.

use flurm_wire::dbd::JobCond;
use flurm_wire::{DbdMessage, List};

use super::too_large;
use crate::Refusal;

/// Entries in a list of states, or of texts to search for.
const TERMS_MAX: usize = 256;
/// Bytes of all entries of such a list.
const TERM_BYTES_MAX: usize = 16 << 10;
/// Entries in a list of clusters; there are 4,095 cluster IDs.
const CLUSTERS_MAX: usize = 4_095;
/// Coordinated accounts that a request gives to each user that it adds.
const COORDINATED_MAX: usize = 1_024;

fn count<T>(field: &str, list: &List<T>, most: usize) -> Result<(), Refusal> {
    match list.as_ref().map_or(0, Vec::len) {
        entries if entries <= most => Ok(()),
        entries => Err(too_large(format!("{field}: {entries} entries exceed the limit of {most}"))),
    }
}

fn terms(field: &str, list: &List<String>) -> Result<(), Refusal> {
    let bytes: usize = list.iter().flatten().map(String::len).sum();
    if bytes > TERM_BYTES_MAX {
        return Err(too_large(format!(
            "{field}: {bytes} bytes exceed the limit of {TERM_BYTES_MAX}"
        )));
    }
    count(field, list, TERMS_MAX)
}

fn clusters(list: &List<String>) -> Result<(), Refusal> {
    count("clusters", list, CLUSTERS_MAX)
}

fn jobs(cond: &JobCond) -> Result<(), Refusal> {
    clusters(&cond.cluster_list)?;
    terms("constraints", &cond.constraint_list)?;
    terms("states", &cond.state_list)
}

/// Refuses a query or change whose lists would multiply the work for each row.
pub fn check_filters(request: &DbdMessage) -> Result<(), Refusal> {
    use DbdMessage as M;
    match request {
        M::DbdGetJobsCond(cond) => jobs(cond),
        M::DbdModifyJob(modify) => jobs(&modify.cond),
        M::DbdArchiveDump(cond) => jobs(&cond.job_cond),
        M::DbdGetTxn(cond) => terms("info", &cond.info_list).and(terms("names", &cond.name_list)),
        M::DbdGetEvents(cond) => {
            clusters(&cond.cluster_list)?;
            terms("reasons", &cond.reason_list).and(terms("states", &cond.state_list))
        }
        M::DbdGetInstances(cond) => clusters(&cond.cluster_list),
        M::DbdGetResvs(cond) => clusters(&cond.cluster_list),
        M::DbdAddUsersCond(add) => {
            count("coordinated accounts", &add.rec.coord_accts, COORDINATED_MAX)
        }
        _ => Ok(()),
    }
}
