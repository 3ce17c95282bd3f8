//! Environment variables that reflect a batch job's options. sbatch sets them before 24.11; since
//! then the controller does (`_set_job_env`).

use flurm_model::{Job, OpenMode};
use flurm_wire::launch_fields::sharing_names;
use flurm_wire::{NO_VAL, Release};

use crate::view::context::ViewContext;

/// Frequencies and governors by name (slurm.h, `CPU_FREQ_*`).
const FREQUENCIES: [(u32, &str); 10] = [
    (0x8000_0001, "Low"),
    (0x8000_0002, "Medium"),
    (0x8000_0003, "High"),
    (0x8000_0004, "Highm1"),
    (0x8800_0000, "Conservative"),
    (0x8400_0000, "OnDemand"),
    (0x8200_0000, "Performance"),
    (0x8100_0000, "PowerSave"),
    (0x8080_0000, "UserSpace"),
    (0x8040_0000, "SchedUtil"),
];
/// Flag for values that are a named frequency or governor instead of kHz.
const NAMED: u32 = 0x8000_0000;

/// Profile types (slurm.h, `ACCT_GATHER_PROFILE_*`).
const PROFILES: [(u32, &str); 4] = [(2, "Energy"), (8, "Lustre"), (16, "Network"), (4, "Task")];
/// `--profile=None`.
const NO_PROFILE: u32 = 1;

impl ViewContext<'_> {
    /// Adds the submit options to the job's environment.
    pub(crate) fn add_option_variables(&self, job: &Job, environment: &mut Vec<String>) {
        let (spec, requests) = (&job.spec, &job.spec.requests);
        let mode = spec.streams.open_mode.map(|mode| match mode {
            OpenMode::Append => "a",
            OpenMode::Truncate => "t",
        });
        let newest = spec.client_release >= Release::V26_05.version();
        let [exclusive, oversubscribe] = sharing_names(self.split_sharing(job));
        let segment = (requests.segment != 0).then(|| requests.segment.to_string());
        let options = [
            ("SLURM_JOB_NAME", Some(spec.name.clone())),
            ("SLURM_TASKS_PER_NODE", self.tasks_per_node(job)),
            ("SLURM_OPEN_MODE", mode.map(str::to_owned)),
            ("SLURM_PROFILE", requests.profile.and_then(profile)),
            ("SLURM_ACCTG_FREQ", requests.acctg_freq.clone()),
            ("SLURM_CPU_FREQ_REQ", frequency(requests.cpu_freq)),
            ("SLURM_JOB_OVERSUBSCRIBE", newest.then(|| oversubscribe.to_owned())),
            ("SLURM_JOB_EXCLUSIVE", newest.then(|| exclusive.to_owned())),
            ("SLURM_NETWORK", requests.network.clone().filter(|_| newest)),
            ("SLURM_JOB_SEGMENT_SIZE", segment.filter(|_| newest)),
        ];
        for (name, value) in options {
            let Some(value) = value else { continue };
            // Replace a value inherited from the job that submitted this one.
            environment.retain(|entry| entry.split('=').next() != Some(name));
            environment.push(format!("{name}={value}"));
        }
    }
}

fn profile(bits: u32) -> Option<String> {
    let words = PROFILES.iter().filter(|(bit, _)| bits & bit != 0).map(|(_, word)| *word);
    match bits {
        0 => None,
        NO_PROFILE => Some("None".into()),
        _ => Some(words.collect::<Vec<_>>().join(",")),
    }
}

/// Formats `--cpu-freq` for srun (`cpu_freq_to_cmdline`). A minimum without a maximum is omitted.
fn frequency(requested: [Option<u32>; 3]) -> Option<String> {
    let text = |value: u32| match FREQUENCIES.iter().find(|(bits, _)| *bits == value) {
        Some((_, name)) => (*name).to_owned(),
        None if value & NAMED != 0 => "Unknown".to_owned(),
        None => value.to_string(),
    };
    let given = requested.map(|value| value.filter(|value| ![0, NO_VAL].contains(value)).map(text));
    match given {
        [Some(least), Some(most), Some(governor)] => Some(format!("{least}-{most}:{governor}")),
        [Some(least), Some(most), None] => Some(format!("{least}-{most}")),
        [_, Some(most), _] => Some(most),
        [_, None, governor] => governor,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequencies_and_profiles_use_slurms_format() {
        let (low, high, saves) = (Some(0x8000_0001), Some(0x8000_0003), Some(0x8100_0000));
        let text = |requested| frequency(requested).unwrap_or_default();
        assert_eq!(text([low, high, saves]), "Low-High:PowerSave");
        assert_eq!(text([Some(1_200_000), Some(2_400_000), None]), "1200000-2400000");
        assert_eq!(text([None, high, None]), "High");
        assert_eq!(text([None, None, saves]), "PowerSave");
        assert_eq!([text([low, None, None]), text([Some(0), None, Some(NO_VAL)])], ["", ""]);
        let words = [0, 1, 2, 6, u32::MAX].map(|bits| profile(bits).unwrap_or_default());
        assert_eq!(words, ["", "None", "Energy", "Energy,Task", "Energy,Lustre,Network,Task"]);
    }
}
