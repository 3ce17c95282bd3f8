//! Syntax check of `--tres-bind`, which clients of 26.05 leave to the controller (sbatch(1)).

use flurm_model::shape::task::{DeviceBind, DeviceRule};
use flurm_model::{Refusal, is_shared_gres};
use flurm_wire::{Errno, Release};

/// Refuses a malformed binding. Earlier releases accept more forms, such as hexadecimal maps.
pub(crate) fn check(bindings: Option<&str>, client_release: u16) -> Result<(), Refusal> {
    let bindings = bindings.filter(|_| client_release >= Release::V26_05.version());
    let mut each = bindings.unwrap_or_default().split('+').filter(|one| !one.is_empty());
    match each.find(|one| !is_valid(one)) {
        None => Ok(()),
        Some(one) => {
            let text = format!("--tres-bind: {one} is not a valid binding");
            Err(Refusal::new(Errno::ESLURM_INVALID_TRES, text))
        }
    }
}

fn is_valid(binding: &str) -> bool {
    let Some((name, text)) = binding.strip_prefix("gres/").and_then(|rest| rest.split_once(':'))
    else {
        return false;
    };
    let list = text.split_once(':').map_or("", |(_, list)| list);
    match DeviceBind::parse(text, is_shared_gres(name)).map(|bind| bind.rule) {
        Some(DeviceRule::Map(_)) => is_list(list, "", 10),
        Some(DeviceRule::Mask(_)) => is_list(list, "0x", 16),
        rule => rule.is_some(),
    }
}

/// Whether `list` has the form `NUMBER[*COUNT],...`, where a number may start with `prefix`.
fn is_list(list: &str, prefix: &str, radix: u32) -> bool {
    list.split(',').filter(|item| !item.is_empty()).all(|item| {
        let (number, count) = item.split_once('*').unwrap_or((item, "1"));
        let number = number.strip_prefix(prefix).unwrap_or(number);
        u64::from_str_radix(number, radix).is_ok() && count.parse::<u64>().is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_checked_for_clients_of_26_05() {
        let accepts = |rule: &str, release: Release| {
            check(Some(&format!("gres/gpu:{rule}")), release.version()).is_ok()
        };
        for rule in ["map:", "map_gpu:0,1*2", "verbose,mask:0x1*2,AB", "single:2+gres/nic:closest"]
        {
            assert!(accepts(rule, Release::V26_05), "{rule}");
        }
        for rule in ["map:z", "map:0x00", "mask:x0", "mask:1*", "per_task:-1", "none+nic", "near"] {
            assert!(!accepts(rule, Release::V26_05), "{rule}");
        }
        assert!(!accepts("none+gres/shard:closest", Release::V26_05));
        assert!(accepts("map:0x1", Release::V24_11));
    }
}
