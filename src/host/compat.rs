//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod controller {
    pub use crate::controller::ProposeFailure as NotTaken;
}

pub(crate) mod root {
    pub use crate::{LogControl as Dial, LogLevels as Loudness, Notify as Bell};
}

pub(crate) mod client {
    pub use crate::net::client::Caller as Asker;
}
