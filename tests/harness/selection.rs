//! Selection of the tests, client releases and seeds of a run, by environment variable.
//!
//! | Variable | Effect |
//! |---|---|
//! | `FLURM_MATRIX=full` | runs the long tests, and each multi-release test with all its releases |
//! | `FLURM_CLIENTS` | the release of tests that name none, instead of 26.05 |
//! | `FLURM_PATIENCE` | the timeout of a wait in seconds, to see a failure sooner |
//! | `FLURM_SEED` | replaces the fixed seed of generated inputs |
//! | `FLURM_SKIP_LOG` | file to which [`skip`] appends `test name<TAB>reason` |

use std::fs::File;
use std::io::Write as _;
use std::sync::OnceLock;

use sha2::{Digest, Sha256};

use crate::client::Release;
use crate::conf::{against_slurm, slurm_release};

static DEFAULT_RELEASE: OnceLock<Release> = OnceLock::new();

/// The release of Slurm's clients and daemons where a test names none: `FLURM_CLIENTS`, or 26.05.
pub fn default_release() -> Release {
    *DEFAULT_RELEASE.get_or_init(|| {
        let Ok(number) = std::env::var("FLURM_CLIENTS") else { return Release::V26_05 };
        let known = Release::ALL.into_iter().find(|release| release.number() == number);
        known.unwrap_or_else(|| panic!("FLURM_CLIENTS={number}: no such release"))
    })
}

/// Makes the host's release the default, for a program that must work without side roots.
pub fn use_host_release() {
    DEFAULT_RELEASE.set(Release::V22_05).expect("the default release is not yet in use");
}

/// Whether `FLURM_MATRIX=full` is set, as in `ci/nightly`.
pub fn full_matrix() -> bool {
    let value = std::env::var("FLURM_MATRIX").unwrap_or_default();
    assert!(["", "full"].contains(&value.as_str()), "FLURM_MATRIX={value}: expected `full`");
    value == "full"
}

/// Seed of generated inputs: `FLURM_SEED`, or 1.
pub fn seed() -> u64 {
    let parse = |text: String| text.parse().expect("FLURM_SEED must be an unsigned integer");
    std::env::var("FLURM_SEED").map_or(1, parse)
}

/// Records that the current test does not apply: `return skip("reason")`.
///
/// libtest reports such a test as passed; `ci/test` corrects the counts from `FLURM_SKIP_LOG`.
/// Must be called on the test's own thread.
pub fn skip(reason: &str) {
    let name = test_name();
    // Unlike `eprintln!`, a direct write is not captured by libtest.
    let message = format!("skipped {name}: {reason}\n");
    std::io::stderr().write_all(message.as_bytes()).expect("write to stderr");
    if let Some(path) = std::env::var_os("FLURM_SKIP_LOG") {
        let mut log =
            File::options().create(true).append(true).open(path).expect("open FLURM_SKIP_LOG");
        // A single write, so that lines of concurrent tests do not interleave.
        log.write_all(format!("{name}\t{reason}\n").as_bytes()).expect("write to FLURM_SKIP_LOG");
    }
}

/// The client releases that the current test runs with, out of those it applies to.
///
/// By default this is one release, chosen by a hash of the test's name. Under `FLURM_AGAINST` it
/// is the release of Slurm's daemons; if that is not applicable, the test is recorded as skipped
/// and the result is empty. Must be called on the test's own thread.
pub fn releases(applicable: &[Release]) -> Vec<Release> {
    if against_slurm() {
        if !applicable.contains(&slurm_release()) {
            skip("does not apply to this release of Slurm");
            return Vec::new();
        }
        vec![slurm_release()]
    } else if full_matrix() {
        applicable.to_vec()
    } else {
        let index = stable_hash(test_name().as_bytes()) % applicable.len() as u64;
        vec![applicable[index as usize]]
    }
}

/// A hash that is the same on every machine and with every compiler.
pub(crate) fn stable_hash(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).iter().take(8).fold(0, |hash, byte| (hash << 8) | u64::from(*byte))
}

/// Full name of the current test, which libtest gives to its thread.
fn test_name() -> String {
    std::thread::current().name().expect("must be called on the test's own thread").to_owned()
}
