//! `flurm wire diff`: two captures, field by field.

use std::process::ExitCode;

use flurm_wire::Value;
use flurm_wire::difference::{DIFFERENCES_MAX, Difference, differences};

use super::WireError;
use super::{Options, decode};

/// Exit status for unreadable input, as in diff(1).
const TROUBLE: u8 = 2;

/// Prints the differences and returns the exit status.
pub(super) fn run(options: &Options, left: &str, right: &str) -> ExitCode {
    match compare(options, left, right) {
        Ok(found) => {
            for difference in &found {
                println!("{difference}");
            }
            if found.len() >= DIFFERENCES_MAX {
                println!("and more");
            }
            if found.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(text) => {
            eprintln!("flurm: {text}");
            ExitCode::from(TROUBLE)
        }
    }
}

fn compare(options: &Options, left: &str, right: &str) -> Result<Vec<Difference>, WireError> {
    let framing = decode::framing(options)?;
    let [ours, theirs] = [decode::values(left, framing)?, decode::values(right, framing)?];
    let ignored = &options.ignore;
    // Omit the list index from paths in the common case of one message each.
    if let ([ours], [theirs]) = (ours.as_slice(), theirs.as_slice()) {
        return Ok(differences(ours, theirs, ignored));
    }
    Ok(differences(&Value::List(ours), &Value::List(theirs), ignored))
}
