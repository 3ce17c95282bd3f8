//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod controller {
    pub use crate::controller::ProposeFailure as NotTaken;
}

pub(crate) mod root {
    pub use crate::{
        LogControl as Dial, LogLevels as Loudness, Notify as Bell, ProcessIdentity as Own,
    };
}

pub(crate) mod client {
    pub use crate::net::client::Caller as Asker;
}

impl crate::Notify {
    #[doc(hidden)]
    pub fn ring(&self) {
        self.notify();
    }

    #[doc(hidden)]
    pub async fn heard(&self) {
        self.notified().await;
    }
}
