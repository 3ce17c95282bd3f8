//! State of the `JobSubmitPlugins`: the process that keeps `job_submit.lua` loaded, and the throttle.

use flurm_ctld::SubmitThrottle;
use flurm_rt::{AsyncRuntime, Child, Env, Mutex as _, Proc};

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;

type PipeOf<E> = <ChildOf<E> as Child>::Pipe;

pub(crate) struct Script<E: Env> {
    /// The script's process; absent before the first call and after a failure.
    pub(crate) running: <E::Rt as AsyncRuntime>::Mutex<Option<Running<E>>>,
    pub(crate) throttle: <E::Rt as AsyncRuntime>::Mutex<SubmitThrottle>,
}

pub(crate) struct Running<E: Env> {
    /// Owns the process, which exits when its stdin closes.
    pub(crate) _child: ChildOf<E>,
    pub(crate) input: PipeOf<E>,
    pub(crate) output: PipeOf<E>,
    /// The number of configurations that had been applied when the script was loaded.
    pub(crate) configured: u64,
}

impl<E: Env> Default for Script<E> {
    fn default() -> Self {
        Self {
            running: <E::Rt as AsyncRuntime>::Mutex::new(None),
            throttle: <E::Rt as AsyncRuntime>::Mutex::new(SubmitThrottle::default()),
        }
    }
}
