//! Checks that job output files are complete.

use super::Oracle;
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// An output file contains everything that the job wrote on that machine, in order, across all
/// attempts. Output from before a power loss is exempt, because jobs do not sync. Source:
/// `--output` and `--open-mode` in sbatch(1), `JobFileAppend` in slurm.conf(5).
pub(super) struct OutputIsWhole;

impl Oracle for OutputIsWhole {
    const NAME: &'static str = "output_is_whole";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        for (at, effect) in history.effects() {
            let Effect::OutputRead { machine, path, written, found } = effect else { continue };
            if written != found {
                let (machine, path) = (history.machine_name(*machine), path.display());
                let (wrote, has) = (written.len, found.len);
                let text = format!(
                    "{path} on {machine} has {has} bytes, not the {wrote} that were written"
                );
                return Err((*at, text));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::HistoryBuilder;
    use super::*;
    use crate::world::MachineId;
    use crate::world::history::Content;

    fn read(found: &[u8]) -> String {
        let (machine, path) = (MachineId(1), "/home/slurm-7.out".into());
        let (written, found) = (Content::of(b"hello"), Content::of(found));
        let history =
            HistoryBuilder::new().then(Effect::OutputRead { machine, path, written, found });
        history.verdict::<OutputIsWhole>()
    }

    #[test]
    fn every_byte_counts() {
        assert_eq!(read(b"hello"), "fine");
        let short = "/home/slurm-7.out on n1 has 4 bytes, not the 5 that were written";
        assert_eq!(read(b"hell"), short);
        assert!(read(b"hallo").contains("has 5 bytes, not the 5"));
    }
}
