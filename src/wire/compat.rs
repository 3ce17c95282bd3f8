//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod stream {
    pub use crate::framing::stream::{Framing as Speech, StreamItem as Piece};
}

pub(crate) mod root {
    pub use crate::InlineList as Few;
}
