//! Storage for rarely read texts outside of the process's memory.
//!
//! A spilled text behaves like memory that was swapped out: it is not durable, a read blocks, and
//! no result depends on whether a text was spilled.

use std::fmt::Debug;
use std::sync::Arc;

/// A place to which texts can be moved.
pub trait SpillStore: Debug + Send + Sync {
    /// Stores a copy of `text` until the result is dropped. Returns `None` if there is no room.
    fn spill(&self, text: &str) -> Option<Arc<dyn SpilledText>>;
}

/// A text in a [`SpillStore`].
pub trait SpilledText: Debug + Send + Sync {
    /// Returns the text. An implementation that has lost it must end the process.
    fn read(&self) -> String;
}
