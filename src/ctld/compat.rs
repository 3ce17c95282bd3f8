//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod root {
    pub use crate::{
        Decision as Answer, LuaValue as Word, MailProgCall as Envelope, NodeLiveness as Silence,
        ReplyKind as Then, SchedulerPass as PlannerPass, ScriptResult as ScriptWord,
        StartEstimates as Outlook, SubmitContext as Asker, ViewContext as Tables,
        WillRunQuery as Trial, apply_script_result as obey_script, is_cycled as takes_turns,
        job_descs as judged_descs, runs_submit_plugins as is_judged, with_user_message as say,
    };
}
