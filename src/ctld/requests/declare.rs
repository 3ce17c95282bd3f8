//! The macro that turns each column of the request table into a function.
//!
//! [`flurm_wire::Message`] also has replies and requests to other daemons. The wildcard arms are for
//! those: [`crate::authorize`] refuses them before a column is read.

/// Expands a row's handler.
macro_rules! handler {
    (decide $body:expr) => {
        $body
    };
    (reply $body:expr) => {
        Ok(Action::Reply($body))
    };
}

/// Turns an optional expression into an `Option`.
macro_rules! job_id {
    () => {
        None
    };
    ($id:expr) => {
        Some($id)
    };
}

macro_rules! requests {
    (
        |$rpc:ident, $request:ident, $caller:ident, $visibility:ident, $view:ident,
            $cluster:ident, $now:ident|
        local: $($local:ident)*;
        $($variant:ident $(($msg:ident))? {
            class: $class:ident,
            cost: $cost:expr,
            lookups: $needs:ident $(($subject:expr))?,
            job: ($($job:expr)?),
            federated: $federated:expr,
            size: $size:expr,
            handler: $kind:ident($handler:expr),
        })*
    ) => {
        const _: () = assert!(
            [$(stringify!($local),)* $(stringify!($variant),)*].len()
                == flurm_access::Endpoint::Controller.rules().len(),
            "every request needs a row here and a rule in src/access/table.rs"
        );

        /// `None` for a message that a controller does not serve.
        pub(super) fn class(message: &Message) -> Option<Class> {
            match message {
                $(Message::$local { .. })|* => Some(Class::Local),
                $(Message::$variant { .. } => Some(Class::$class),)*
                _ => None,
            }
        }

        pub(super) fn cost(message: &Message) -> Cost {
            match message {
                $(Message::$variant $(($msg))? => { $(let _ = $msg;)? $cost })*
                _ => Cost::Varies,
            }
        }

        pub(crate) fn needs(message: &Message) -> Needs<'_> {
            match message {
                $(Message::$variant $(($msg))? => {
                    $(let _ = $msg;)?
                    Needs::$needs $(($subject))?
                })*
                _ => Needs::Nothing,
            }
        }

        pub(crate) fn job(message: &Message) -> Option<StepId> {
            match message {
                $(Message::$variant $(($msg))? => { $(let _ = $msg;)? job_id!($($job)?) })*
                _ => None,
            }
        }

        pub(crate) fn set_job_id(message: &mut Message, id: JobId) {
            match message {
                $(Message::$variant $(($msg))? => { $(let _ = $msg;)? $($job.job_id = id.0;)? })*
                _ => {}
            }
        }

        pub(crate) fn federated(message: &Message, $cluster: &Cluster) -> Option<(JobId, Kind)> {
            match message {
                $(Message::$variant $(($msg))? => { $(let _ = $msg;)? $federated })*
                _ => None,
            }
        }

        pub(super) fn check_size(message: &Message, $cluster: &Cluster) -> Result<(), Refusal> {
            match message {
                $(Message::$variant $(($msg))? => { $(let _ = $msg;)? $size })*
                _ => Ok(()),
            }
        }

        /// Runs the handler of an authorized request.
        pub(crate) fn route(
            $request: &Request<'_>,
            $cluster: &Cluster,
            $now: Time,
        ) -> Result<Action, Refusal> {
            let ($caller, $visibility) = ($request.identity, Visibility::of($request, $cluster));
            let $rpc = Rpc { request: $request, caller: $caller, cluster: $cluster, now: $now };
            let $view = || ViewContext::new($cluster, $now).read_by($request.release);
            match $request.message {
                $(Message::$variant $(($msg))? => {
                    $(let _ = $msg;)?
                    handler!($kind $handler)
                })*
                _ => Err(unsupported($request.message)),
            }
        }
    };
}

pub(super) use {handler, job_id, requests};
