//! The record through which the extern step publishes a job's forwarded X11 display.

/// Formats the record: display number and Xauthority path, one per line.
pub fn record(display: u16, authority: &str) -> String {
    format!("{display}\n{authority}\n")
}

/// Returns a step's `DISPLAY` and `XAUTHORITY`, or Slurm's failure marker if the record is empty or
/// invalid (source: `_setup_x11_display`).
pub fn environment(record: &[u8]) -> Vec<String> {
    let mut lines = std::str::from_utf8(record).unwrap_or_default().lines();
    let display = lines.next().and_then(|line| line.parse::<u16>().ok());
    match display.zip(lines.next()) {
        Some((display, authority)) => {
            vec![format!("DISPLAY=localhost:{display}.0"), format!("XAUTHORITY={authority}")]
        }
        None => vec!["DISPLAY=SLURM_X11_SETUP_FAILED".to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_get_the_display_or_the_failure_marker() {
        let entries = environment(record(20, "/x").as_bytes());
        assert_eq!(entries, ["DISPLAY=localhost:20.0", "XAUTHORITY=/x"]);
        assert_eq!(environment(b""), ["DISPLAY=SLURM_X11_SETUP_FAILED"]);
    }
}
