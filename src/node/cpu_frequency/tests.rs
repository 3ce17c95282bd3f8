//! Frequency rules that the real-client tests cannot observe.

use std::collections::BTreeMap;

use super::{Claims, Policy, Request};

/// Adds a request for a policy like intel_pstate's, without a frequency list or `userspace`.
fn with(claims: &Claims, owner: &str, given: &str) -> Claims {
    let texts = ["powersave", "1000", "7300", "<unsupported>", "performance powersave"];
    let files = Policy::FILES.into_iter().zip(texts.map(str::to_owned)).collect();
    let policies = BTreeMap::from([(0, Policy::parse(&files).unwrap())]);
    let mut next = claims.clone();
    let problems = next.add(owner.to_owned(), Request::parse(Some(given), "").unwrap(), policies);
    assert!(problems.is_empty(), "{problems:?}");
    next
}

fn writes(old: &Claims, new: &Claims) -> Vec<String> {
    old.writes_for(new).iter().map(|(_, file, value)| format!("{file}={value}")).collect()
}

#[test]
fn limits_hold_a_frequency_and_never_cross() {
    let slow = with(&Claims::default(), "a", "0,1950,0");
    let fast = with(&slow, "b", "0,5000,0");
    assert_eq!(writes(&slow, &fast), ["scaling_max_freq=5000", "scaling_min_freq=5000"]);
    assert_eq!(writes(&fast, &slow), ["scaling_min_freq=2000", "scaling_max_freq=2000"]);
}

#[test]
fn userspace_and_unknown_governors_are_no_default() {
    for default in ["", "UserSpace", "nonsense"] {
        assert_eq!(Request::parse(None, default), None);
    }
}
