//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod root {
    pub use crate::{
        CompletedJob as Served, ExpectedRelease as Leave, ForecastTarget as Asked,
        PlannedStart as Planned, PreemptCandidates as Room, QueueMetrics as Measures,
        RecordedJob as Recorded, ReplayOutcome as Fate, Suggestion as WayOut, TimeSlices as Turns,
        TopologyPolicy as Nearness, VictimAllocation as Part,
    };
}
