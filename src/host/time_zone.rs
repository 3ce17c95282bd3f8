//! The daemon's time zone, found as by tzset(3).

use std::path::Path;

use flurm_base::Zone;
use flurm_rt::{Env, Fs};

/// Size limit of a TZif file.
const FILE_BYTES_MAX: usize = 1 << 20;

/// Returns the zone that `TZ` names as a file or states as a rule, or else the machine's. UTC stands
/// in for one that is unusable.
pub(crate) async fn load<E: Env>(env: &E) -> Zone {
    let variable = env.time_zone();
    let name = variable.as_deref().map_or("/etc/localtime", |text| text.trim_start_matches(':'));
    let file = env.fs().read(&Path::new("/usr/share/zoneinfo").join(name), FILE_BYTES_MAX).await;
    let zone = file.ok().and_then(|bytes| Zone::parse(&bytes));
    let zone = zone.or_else(|| Zone::of_rule(name));
    if zone.is_none() && variable.is_some() && !matches!(name, "" | "UTC") {
        tracing::warn!("TZ={name:?} is neither a zone file nor a POSIX rule; using UTC");
    }
    zone.unwrap_or_default()
}
