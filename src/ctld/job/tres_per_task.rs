//! Syntax check of the CPUs and licenses in `--tres-per-task`, which clients leave to the controller.

use flurm_model::{Errno, Refusal};

/// Refuses an entry such as `cpu:3cpu:3`. Only a GRES has a type (`slurm_get_next_tres`).
pub(crate) fn check(list: Option<&str>) -> Result<(), Refusal> {
    let is_malformed = |entry: &&str| {
        entry.split_once([':', '=']).is_some_and(|(name, count)| {
            (name == "cpu" || name.starts_with("license/"))
                && flurm_base::count::parse(count).is_none()
        })
    };
    let Some(entry) = list.unwrap_or_default().split(',').find(is_malformed) else { return Ok(()) };
    Err(Refusal::new(
        Errno::ESLURM_INVALID_TRES,
        format!("--tres-per-task: {entry} has no valid count"),
    ))
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn only_a_gres_has_a_type() {
        for list in ["cpu=3", "cpu:3,gres/gpu:a100:1", "license/a", "license/a@b=2", "gres:gpu:1"] {
            assert!(check(Some(list)).is_ok(), "{list}");
        }
        for list in ["cpu:3cpu:3", "cpu=", "license/a:7license/a:7", "gres/gpu=1,license//a::7"] {
            assert!(check(Some(list)).is_err(), "{list}");
        }
    }
}
