//! Creation of tables and upgrades of the schema.

use flurm_base::panics;
use flurm_store::{Schema, StoreError};

use crate::connection::{Access, Connection, Transaction};
use crate::statement::VERSION_TABLE;

/// Brings a database to `schema` in one transaction.
pub(crate) fn migrate(connection: &mut dyn Connection, schema: &Schema) -> Result<(), StoreError> {
    let stored = connection.begin(Access::Migrate)?;
    let pending = match usize::try_from(stored) {
        Ok(0) => Some(&[][..]),
        Ok(version) => schema.migrations.get(version - 1..),
        Err(_) => None,
    };
    let pending = pending.ok_or_else(|| mismatch(stored, schema))?;
    let dialect = connection.dialect();
    for table in schema.tables {
        let existing = connection.columns(table)?;
        if existing.is_empty() {
            connection.execute(&dialect.create_table(table))?;
        } else {
            let is_stored = |name: &str| existing.iter().any(|stored| stored == name);
            for column in table.columns.iter().filter(|column| !is_stored(column.name)) {
                connection.execute(&dialect.add_column(table, column))?;
            }
        }
        for index in table.indexes {
            connection.execute(&dialect.create_index(table, index))?;
        }
    }
    let version = schema.version();
    if !pending.is_empty() {
        tracing::info!("upgrading the accounting database from schema {stored} to {version}");
    }
    for migration in pending {
        let mut tx = Transaction::new(connection, Access::Migrate);
        let result = panics::contain(|| migration(&mut tx));
        result.map_err(|panic| StoreError::Unreadable(format!("migration failed: {panic}")))??;
        tx.failure.map_or(Ok(()), Err)?;
    }
    connection.execute(&format!(
        "DELETE FROM {VERSION_TABLE}; INSERT INTO {VERSION_TABLE} VALUES ({version})"
    ))?;
    connection.commit()
}

/// The error for a database of another version, such as one that a second daemon has upgraded.
pub(crate) fn mismatch(stored: i64, schema: &Schema) -> StoreError {
    let version = schema.version();
    let is_newer = usize::try_from(stored).is_ok_and(|stored| stored > version);
    let remedy = if is_newer { "run the newer FLURM that wrote it" } else { "restart the daemon" };
    StoreError::Unreadable(format!(
        "its schema has version {stored}, and this release uses version {version}; {remedy}"
    ))
}
