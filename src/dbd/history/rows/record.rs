//! Structs that are rows of a table.

use flurm_store::{Kind, Row, StoreError, Table, Tx, Value};

use crate::history::period::TIME_MAX;

/// A type that a column holds. Null reads as the default, because appended columns start as null.
pub(crate) trait Field: Default {
    const KIND: Kind;
    fn to_value(&self) -> Value;
    fn from_value(value: Value) -> Option<Self>;
}

macro_rules! integers {
    ($($type:ty),*) => {$(
        impl Field for $type {
            const KIND: Kind = Kind::Int;

            fn to_value(&self) -> Value {
                Value::Int((*self).into())
            }

            fn from_value(value: Value) -> Option<Self> {
                value.int()?.try_into().ok()
            }
        }
    )*};
}
integers!(u8, u16, u32, i32);

/// A time or a duration in seconds.
impl Field for i64 {
    const KIND: Kind = Kind::Int;

    fn to_value(&self) -> Value {
        Value::Int((*self).clamp(0, TIME_MAX))
    }

    fn from_value(value: Value) -> Option<Self> {
        value.int().filter(|seconds| (0..=TIME_MAX).contains(seconds))
    }
}

impl Field for u64 {
    const KIND: Kind = Kind::Int;

    fn to_value(&self) -> Value {
        (*self).into()
    }

    fn from_value(value: Value) -> Option<Self> {
        value.int().map(i64::cast_unsigned)
    }
}

impl Field for String {
    const KIND: Kind = Kind::Text;

    fn to_value(&self) -> Value {
        Value::Text(self.clone())
    }

    fn from_value(value: Value) -> Option<Self> {
        match value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }
}

impl<T: Field> Field for Option<T> {
    const KIND: Kind = T::KIND;

    fn to_value(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::to_value)
    }

    fn from_value(value: Value) -> Option<Self> {
        T::from_value(value).map(Some)
    }
}

pub(crate) fn read<T: Field>(value: Option<Value>, column: &str) -> Result<T, StoreError> {
    match value {
        None | Some(Value::Null) => Ok(T::default()),
        Some(value) => T::from_value(value)
            .ok_or_else(|| StoreError::Unreadable(format!("invalid value in {column}"))),
    }
}

/// A row as a struct; see [`record!`].
pub(crate) trait Record: Sized {
    const TABLE: &'static Table;
    fn to_row(&self) -> Row;
    fn from_row(row: Row) -> Result<Self, StoreError>;

    fn put(&self, tx: &mut dyn Tx) -> Result<(), StoreError> {
        tx.put(Self::TABLE, self.to_row())
    }

    fn delete(&self, tx: &mut dyn Tx) -> Result<(), StoreError> {
        tx.delete(Self::TABLE, &self.to_row()[..Self::TABLE.key])
    }

    fn get(tx: &mut dyn Tx, key: &[Value]) -> Result<Option<Self>, StoreError> {
        tx.get(Self::TABLE, key)?.map(Self::from_row).transpose()
    }

    /// Returns the records whose keys start with one of `prefixes`, in key order.
    fn get_many(tx: &mut dyn Tx, prefixes: &[Row]) -> Result<Vec<Self>, StoreError> {
        if prefixes.is_empty() {
            return Ok(Vec::new());
        }
        tx.get_many(Self::TABLE, prefixes)?.into_iter().map(Self::from_row).collect()
    }
}

/// Declares a table and a struct with one field per column.
macro_rules! record {
    (
        $(#[$doc:meta])*
        $name:ident in $table:literal, key $key:literal $(, index $index:literal $columns:expr)* => {
            $($(#[$field_doc:meta])* $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub(crate) struct $name {
            $($(#[$field_doc])* pub(crate) $field: $type,)*
        }

        impl $crate::history::rows::Record for $name {
            const TABLE: &'static flurm_store::Table = &flurm_store::Table {
                name: $table,
                columns: &[$(flurm_store::Column {
                    name: stringify!($field),
                    kind: <$type as $crate::history::rows::record::Field>::KIND,
                }),*],
                key: $key,
                indexes: &[$(flurm_store::Index { name: $index, columns: &$columns }),*],
            };

            fn to_row(&self) -> flurm_store::Row {
                vec![$($crate::history::rows::record::Field::to_value(&self.$field)),*]
            }

            fn from_row(row: flurm_store::Row) -> Result<Self, flurm_store::StoreError> {
                let mut values = row.into_iter();
                Ok(Self {$(
                    $field: $crate::history::rows::record::read(
                        values.next(),
                        concat!($table, ".", stringify!($field)),
                    )?,
                )*})
            }
        }
    };
}
pub(crate) use record;
