//! The tables of the accounting store.

use flurm_store::{Schema, Table};

use crate::{catalog, history, journal};

const GROUPS: [&[&Table]; 3] = [catalog::TABLES, history::TABLES, journal::TABLES];
const COUNT: usize = GROUPS[0].len() + GROUPS[1].len() + GROUPS[2].len();

static TABLES: [&Table; COUNT] = {
    const UNSET: Table = Table { name: "", columns: &[], key: 0, indexes: &[] };
    let mut all = [&UNSET; COUNT];
    let (mut group, mut within, mut at) = (0, 0, 0);
    while at < COUNT {
        if within == GROUPS[group].len() {
            (group, within) = (group + 1, 0);
            continue;
        }
        all[at] = GROUPS[group][within];
        (within, at) = (within + 1, at + 1);
    }
    all
};

/// The schema of the accounting store.
pub static SCHEMA: Schema = Schema { tables: &TABLES, migrations: &[] };
