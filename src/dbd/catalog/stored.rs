//! The catalog's tables. Each row has the entity's key, its names for readers of the database, and
//! the whole entity as JSON.

use flurm_base::ArcMap;
use flurm_store::{Column, Row, Scan, StoreError, Table, Tx, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Catalog;
use super::tree::Tree;

/// Number of rows read at once.
const PAGE_ROWS: usize = 10_000;
/// The key of the only row of [`HEADER`].
const HEADER_KEY: Value = Value::Int(1);

const ID: Column = Column::int("id");
const NAME: Column = Column::text("name");
const CLUSTER: Column = Column::text("cluster");
const USER: Column = Column::text("user_name");
const BODY: Column = Column::text("body");

const fn table(name: &'static str, key: usize, columns: &'static [Column]) -> Table {
    Table { name, columns, key, indexes: &[] }
}

static HEADER: Table = table("catalog", 1, &[ID, Column::int("version"), BODY]);
static CLUSTERS: Table = table("clusters", 1, &[NAME, BODY]);
static ACCOUNTS: Table = table("accounts", 1, &[NAME, BODY]);
static USERS: Table = table("users", 1, &[NAME, BODY]);
static QOS: Table = table("qos", 1, &[ID, NAME, BODY]);
static RESOURCES: Table = table("resources", 1, &[ID, NAME, BODY]);
static TRES: Table = table("tres", 1, &[ID, NAME, BODY]);
static WCKEYS: Table = table("wckeys", 2, &[CLUSTER, ID, USER, NAME, BODY]);
static ASSOCIATIONS: Table = table(
    "associations",
    2,
    &[CLUSTER, ID, Column::text("account"), USER, Column::text("partition_name"), BODY],
);

pub(crate) const TABLES: &[&Table] =
    &[&HEADER, &CLUSTERS, &ACCOUNTS, &USERS, &QOS, &RESOURCES, &TRES, &WCKEYS, &ASSOCIATIONS];

/// A row to put, or the key of one to delete.
type Write = (&'static Table, Result<Row, Row>);

impl Catalog {
    /// Returns the version in the store, which every effective [`Self::save`] raises; 0 for an
    /// empty store.
    pub fn stored_version(tx: &mut dyn Tx) -> Result<u64, StoreError> {
        let row = tx.get(&HEADER, &[HEADER_KEY])?;
        row.map_or(Ok(0), |row| number(&HEADER, &row, 1))
    }

    /// Reads the catalog. An empty store yields the entities of a new slurmdbd.
    pub fn load(tx: &mut dyn Tx) -> Result<Self, StoreError> {
        let Some(row) = tx.get(&HEADER, &[HEADER_KEY])? else { return Ok(Self::initial()) };
        let mut catalog = Self::empty();
        catalog.version = number(&HEADER, &row, 1)?;
        catalog.header = body(&HEADER, &row)?;
        let name = |table: &Table, row: &Row| text(table, row, 0);
        let id = |table: &Table, row: &Row| number(table, row, 0);
        catalog.clusters = read_map(tx, &CLUSTERS, name)?;
        catalog.accounts = read_map(tx, &ACCOUNTS, name)?;
        catalog.users = read_map(tx, &USERS, name)?;
        catalog.qos = read_map(tx, &QOS, id)?;
        catalog.resources = read_map(tx, &RESOURCES, id)?;
        catalog.tres = read_map(tx, &TRES, id)?;
        read(tx, &ASSOCIATIONS, |table, row| {
            let tree = catalog.tree_mut(&text(table, row, 0)?);
            tree.put(number(table, row, 1)?, body(table, row)?);
            Ok(())
        })?;
        read(tx, &WCKEYS, |table, row| {
            let tree = catalog.tree_mut(&text(table, row, 0)?);
            tree.put_wckey(number(table, row, 1)?, body(table, row)?);
            Ok(())
        })?;
        Ok(catalog)
    }

    /// Writes the entities that differ from `before`, the catalog in the store, and raises the
    /// version if there are any.
    pub fn save(&mut self, before: &Self, tx: &mut dyn Tx) -> Result<(), StoreError> {
        let mut writes = self.writes_since(before);
        if writes.is_empty() && self.header == before.header {
            return Ok(());
        }
        if before.version == 0 {
            writes = self.writes_since(&Self::empty());
        }
        for (table, write) in writes {
            match write {
                Ok(row) => tx.put(table, row)?,
                Err(key) => tx.delete(table, &key)?,
            }
        }
        self.version = before.version.saturating_add(1);
        tx.put(&HEADER, vec![HEADER_KEY, self.version.into(), json(&self.header)])
    }

    fn writes_since(&self, before: &Self) -> Vec<Write> {
        let mut all = Vec::new();
        all.extend(writes(&CLUSTERS, None, &self.clusters, &before.clusters, |_| []));
        all.extend(writes(&ACCOUNTS, None, &self.accounts, &before.accounts, |_| []));
        all.extend(writes(&USERS, None, &self.users, &before.users, |_| []));
        all.extend(writes(&QOS, None, &self.qos, &before.qos, |it| [it.name.clone()]));
        all.extend(writes(&RESOURCES, None, &self.resources, &before.resources, |it| {
            [format!("{}@{}", it.name, it.server)]
        }));
        all.extend(writes(&TRES, None, &self.tres, &before.tres, |it| [it.full_name()]));
        let empty = Tree::default();
        for (cluster, old, new) in self.trees.written_since(&before.trees) {
            let (cluster, old, new) =
                (Some(&**cluster), old.unwrap_or(&empty), new.unwrap_or(&empty));
            all.extend(writes(
                &ASSOCIATIONS,
                cluster,
                new.associations(),
                old.associations(),
                |it| [it.account.clone(), it.user.clone(), it.partition.clone()],
            ));
            all.extend(writes(&WCKEYS, cluster, new.wckeys(), old.wckeys(), |it| {
                [it.user.clone(), it.name.clone()]
            }));
        }
        all
    }
}

fn writes<K: Ord + Clone + Into<Value>, V: Clone + PartialEq + Serialize, const N: usize>(
    table: &'static Table,
    cluster: Option<&str>,
    new: &ArcMap<K, V>,
    old: &ArcMap<K, V>,
    names: impl Fn(&V) -> [String; N],
) -> Vec<Write> {
    let write = |(key, _, entity): (&K, _, Option<&V>)| {
        let mut row: Row = cluster.map(Value::from).into_iter().collect();
        row.push(key.clone().into());
        let Some(entity) = entity else { return (table, Err(row)) };
        row.extend(names(entity).map(Value::from));
        row.push(json(entity));
        (table, Ok(row))
    };
    new.changed_since(old).map(write).collect()
}

fn json(entity: &impl Serialize) -> Value {
    serde_json::to_string(entity).expect("entities have only scalar map keys").into()
}

fn read(
    tx: &mut dyn Tx,
    table: &'static Table,
    mut each: impl FnMut(&Table, &Row) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut last: Option<Row> = None;
    loop {
        let scan = Scan { after: last.as_deref(), limit: PAGE_ROWS, ..Scan::default() };
        let mut rows = tx.scan(table, &scan)?;
        rows.iter().try_for_each(|row| each(table, row))?;
        if rows.len() < PAGE_ROWS {
            return Ok(());
        }
        last = rows.pop();
    }
}

fn read_map<K: Ord + Clone, V: Clone + DeserializeOwned>(
    tx: &mut dyn Tx,
    table: &'static Table,
    key: impl Fn(&Table, &Row) -> Result<K, StoreError>,
) -> Result<ArcMap<K, V>, StoreError> {
    let mut map = ArcMap::default();
    read(tx, table, |table, row| {
        map.insert(key(table, row)?, body(table, row)?);
        Ok(())
    })?;
    Ok(map)
}

fn unreadable(table: &Table, row: &Row, cause: impl std::fmt::Display) -> StoreError {
    let key = row.get(..table.key).unwrap_or_default();
    StoreError::Unreadable(format!("row {key:?} of table {}: {cause}", table.name))
}

/// Reads an ID or a version. Both start at 1.
fn number<T: TryFrom<i64>>(table: &Table, row: &Row, at: usize) -> Result<T, StoreError> {
    let number = row.get(at).and_then(Value::int).filter(|number| *number > 0);
    number.and_then(|it| it.try_into().ok()).ok_or_else(|| unreadable(table, row, "invalid number"))
}

fn text(table: &Table, row: &Row, at: usize) -> Result<String, StoreError> {
    let text = row.get(at).and_then(Value::text);
    text.map(str::to_owned).ok_or_else(|| unreadable(table, row, "missing text"))
}

fn body<T: DeserializeOwned>(table: &Table, row: &Row) -> Result<T, StoreError> {
    let at = table.columns.iter().position(|column| *column == BODY).expect("a body column");
    serde_json::from_str(&text(table, row, at)?).map_err(|error| unreadable(table, row, error))
}
