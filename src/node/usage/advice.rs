//! Compares a job's use with its allocation, and suggests the request for the next run.

use flurm_base::Span;
use serde::Serialize;

use super::Point;

/// Fewer points say too little about a job.
const POINTS_MIN: usize = 3;
/// The suggested memory and time, as a percentage of what was used.
const MEMORY_MARGIN_PERCENT: u64 = 125;
const TIME_MARGIN_PERCENT: u64 = 150;
/// A use above this percentage of a limit is too close to it.
const TIGHT_PERCENT: u64 = 95;

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Advice {
    /// A sentence for the job's owner.
    pub text: String,
    /// The option of sbatch that follows from it.
    pub option: Option<String>,
}

/// A job's allocation and outcome.
#[derive(Clone, Debug, Default)]
pub struct Run {
    /// The CPUs on the sampled nodes.
    pub cpus: u64,
    /// The GPUs there.
    pub gpus: u64,
    /// The peak and the allocation of memory, MB, on the node with the highest peak.
    pub memory_mb: (u64, u64),
    /// Whether the job has more nodes than were sampled.
    pub is_partial: bool,
    /// Its state, as squeue prints it.
    pub state: &'static str,
    /// Its run time.
    pub elapsed: Span,
    /// Its time limit, minutes.
    pub time_limit: Option<u32>,
}

impl Run {
    /// Returns the findings for the summed use `points`.
    pub fn advice(&self, points: &[Point]) -> Vec<Advice> {
        let is_known = points.len() >= POINTS_MIN;
        let of_points =
            [self.of_cpus(points), self.of_gpus(points)].map(|it| it.filter(|_| is_known));
        let of_memory = self.of_memory().filter(|_| is_known || self.state == "OUT_OF_MEMORY");
        let mut all: Vec<_> =
            of_points.into_iter().chain([of_memory, self.of_time()]).flatten().collect();
        if all.is_empty() && is_known {
            all.push(Advice { text: "The request fits the job's use.".to_owned(), option: None });
        }
        all
    }

    fn of_cpus(&self, points: &[Point]) -> Option<Advice> {
        let busy = sustained(points.iter().map(|point| point.cpus))?;
        let needed = whole(busy).max(1);
        (needed * 4 <= self.cpus * 3).then(|| {
            let (cpus, scope) = (self.cpus, if self.is_partial { " on the sampled nodes" } else { "" });
            let text = format!(
                "The job has kept {busy:.1} of its {cpus} CPUs busy{scope}. Request {needed}, with fewer tasks or \
                 fewer CPUs for each."
            );
            Advice { text, option: None }
        })
    }

    fn of_gpus(&self, points: &[Point]) -> Option<Advice> {
        let busy =
            sustained(points.iter().filter_map(|point| point.gpus)).filter(|_| self.gpus > 0)?;
        if points.iter().all(|point| point.gpus.is_none_or(|busy| busy == 0.0)) {
            let text = "The job has not used its GPUs. Check that it finds them, or request none.";
            return Some(Advice { text: text.to_owned(), option: None });
        }
        // A busy GPU seldom reaches 100 %.
        let needed = ((busy * 1.25).ceil() as u64).max(1);
        (needed < self.gpus).then(|| Advice {
            text: format!(
                "The job's load equals {busy:.1} of its {} GPUs. Try {needed}.",
                self.gpus
            ),
            option: (!self.is_partial).then(|| format!("--gpus={needed}")),
        })
    }

    fn of_memory(&self) -> Option<Advice> {
        let (peak, allocated) = self.memory_mb;
        let (had, used) = (size(allocated), size(peak));
        let (text, needed) = match peak.saturating_mul(MEMORY_MARGIN_PERCENT) / 100 {
            _ if allocated == 0 => return None,
            _ if self.state == "OUT_OF_MEMORY" => (
                format!("The job ran out of its {had} of memory on a node."),
                allocated.saturating_mul(2),
            ),
            needed if peak.saturating_mul(100) >= allocated.saturating_mul(TIGHT_PERCENT) => (
                format!(
                    "The job has used {used} of memory on a node, which is near its limit of {had}."
                ),
                needed,
            ),
            needed if rounded(needed).saturating_mul(4) <= allocated.saturating_mul(3) => (
                format!("The job has used at most {used} of its {had} of memory on a node."),
                needed,
            ),
            _ => return None,
        };
        let option = match rounded(needed) {
            mb if mb % 1_024 == 0 => format!("--mem={}G", mb / 1_024),
            mb => format!("--mem={mb}M"),
        };
        Some(Advice { text, option: Some(option) })
    }

    fn of_time(&self) -> Option<Advice> {
        let (limit, took) = (u64::from(self.time_limit?), self.elapsed.as_secs());
        let needed = (took * TIME_MARGIN_PERCENT / 100).div_ceil(60).max(1);
        let (text, minutes) = match self.state {
            "TIMEOUT" => ("The job reached its time limit.".to_owned(), limit * 2),
            "COMPLETED" if needed * 4 <= limit * 3 => {
                let (took, limit) = (clock(took), clock(limit * 60));
                (
                    format!(
                        "The job took {took} of its {limit}. A shorter limit lets it start sooner."
                    ),
                    needed,
                )
            }
            _ => return None,
        };
        Some(Advice { text, option: Some(format!("--time={}", clock(minutes * 60))) })
    }
}

/// The 95th percentile, so that one burst does not decide.
fn sustained(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut sorted: Vec<f64> = values.collect();
    sorted.sort_by(f64::total_cmp);
    sorted.get((sorted.len() * 95).div_ceil(100).checked_sub(1)?).copied()
}

/// Rounds up, ignoring the error of measurement.
fn whole(busy: f64) -> u64 {
    (busy - 0.1).ceil() as u64
}

/// Rounds up to a multiple of 128 MB, or above 2 GB of 1 GB.
fn rounded(mb: u64) -> u64 {
    let unit = if mb > 2_048 { 1_024 } else { 128 };
    mb.div_ceil(unit).max(1).saturating_mul(unit)
}

fn size(mb: u64) -> String {
    if mb < 1_024 { format!("{mb} MiB") } else { format!("{:.1} GiB", mb as f64 / 1_024.0) }
}

fn clock(seconds: u64) -> String {
    format!("{}:{:02}:{:02}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(state: &'static str, peak_mb: u64, cpus: f64, gpus: Option<f64>) -> Vec<String> {
        let (memory_mb, elapsed) = ((peak_mb, 16_384), Span::secs(3_000));
        let run = Run {
            cpus: 8,
            gpus: 4,
            memory_mb,
            state,
            elapsed,
            time_limit: Some(240),
            is_partial: false,
        };
        let points = [Point { cpus, gpus, ..Point::default() }; 20];
        run.advice(&points).into_iter().map(|it| it.option.unwrap_or(it.text)).collect()
    }

    #[test]
    fn an_oversized_request_is_cut_to_the_use_and_a_margin() {
        let found = advice("COMPLETED", 3_000, 1.02, Some(0.7));
        assert!(found[0].contains("1.0 of its 8 CPUs busy. Request 1,"), "{found:?}");
        assert_eq!(found[1..], ["--gpus=1", "--mem=4G", "--time=1:15:00"]);
    }

    #[test]
    fn a_limit_that_was_reached_is_raised() {
        assert_eq!(advice("OUT_OF_MEMORY", 900, 8.0, Some(3.9)), ["--mem=32G"]);
        assert_eq!(advice("TIMEOUT", 16_000, 8.0, Some(3.9)), ["--mem=20G", "--time=8:00:00"]);
    }

    #[test]
    fn unmeasured_gpus_are_not_called_unused() {
        assert_eq!(advice("RUNNING", 12_000, 7.0, None), ["The request fits the job's use."]);
        assert!(advice("RUNNING", 12_000, 7.0, Some(0.0))[0].contains("has not used its GPUs"));
    }
}
