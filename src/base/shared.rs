//! Copy-on-write values that can be deduplicated.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A copy-on-write `T`. It dereferences and serializes like `T`; mutation clones it if it is
/// shared.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shared<T>(Arc<T>);

impl<T: PartialEq> Shared<T> {
    /// Shares the allocation of `other` if the values are equal. Returns whether they are.
    pub fn join(&mut self, other: &Self) -> bool {
        let same = Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0;
        if same {
            self.0 = Arc::clone(&other.0);
        }
        same
    }
}

impl<T> From<T> for Shared<T> {
    fn from(value: T) -> Self {
        Self(Arc::new(value))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    fn deref_mut(&mut self) -> &mut T {
        Arc::make_mut(&mut self.0)
    }
}

impl<T: Serialize> Serialize for Shared<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Shared<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_shared_until_modified() {
        let one = Shared::from(vec![1, 2]);
        let mut other = Shared::from(vec![1, 2]);
        assert!(!Arc::ptr_eq(&one.0, &other.0));
        assert!(other.join(&one) && Arc::ptr_eq(&one.0, &other.0));
        other.push(3);
        assert_eq!((&*one, &*other), (&vec![1, 2], &vec![1, 2, 3]));
        assert!(!other.join(&one), "they differ now");
    }
}
