//! Formats the messages that a step daemon shows to the job's user.

use flurm_base::{Time, calendar};
use flurm_rt::{Clock, Env};

/// Converts to local time, keeping the fraction of a second.
pub(crate) async fn local<E: Env>(env: &E, time: Time) -> Time {
    let zone = Box::pin(crate::time_zone::load(env)).await;
    Time::from_micros(
        Time::from_secs(zone.local(time)).micros() + time.micros().rem_euclid(1_000_000),
    )
}

/// Returns `text` as a line with the current time.
pub(crate) async fn line<E: Env>(env: &E, text: &str) -> String {
    format!("[{}] {text}\n", calendar::text_millis(local(env, env.clock().wall()).await))
}

/// Like [`line()`], for an error.
pub(crate) async fn error<E: Env>(env: &E, text: &str) -> String {
    line(env, &format!("error: {text}")).await
}
