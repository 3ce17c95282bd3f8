//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod root {
    pub use crate::{
        CommandView as About, JobEvent as Seen, LogEvent as LogSeen, RaftEvent as RaftSeen,
        ScanScope as Look, StepChecker as StepJudge,
    };
}
