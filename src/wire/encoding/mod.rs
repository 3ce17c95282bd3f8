//! Primitive types and the traits that encode them.

pub(crate) mod bits;
pub(crate) mod bytes;
pub mod codec;
pub(crate) mod few;
pub(crate) mod kinds;
pub(crate) mod packed;
pub(crate) mod shared;
pub mod text;
pub(crate) mod traits;
