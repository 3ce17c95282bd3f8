//! Reads `SLURM_SUBMIT_KEY` from a submission, and takes the digests by which a repetition is recognized.

use flurm_model::{Errno, Refusal, SubmitKey};
use flurm_wire::records::JobDesc;
use flurm_wire::{Message, Release, Text, UnixTime};
use sha2::{Digest, Sha256};

use crate::job::submit::{owner_uid, time};

/// Prefixes of the variables that describe a login session, or the job in which a workflow tool runs. A
/// repetition may come from another one.
const SESSION_VARIABLES: [&str; 28] = [
    "_=",
    "COLORTERM=",
    "COLUMNS=",
    "DBUS_",
    "DISPLAY=",
    "HOST=",
    "HOSTNAME=",
    "INVOCATION_ID=",
    "JOURNAL_STREAM=",
    "KRB5CCNAME=",
    "LINES=",
    "OLDPWD=",
    "SHLVL=",
    "SLURM_",
    "SLURMD_",
    "SSH_",
    "STY=",
    "SUDO_",
    "SYSTEMD_",
    "TERM=",
    "TERMCAP=",
    "TERM_",
    "TMPDIR=",
    "TMUX",
    "VSCODE_",
    "WINDOW=",
    "WINDOWID=",
    "XDG_",
];

/// Returns the key's text, if `entry` is its variable.
pub(crate) fn key_in(entry: &str) -> Option<&str> {
    entry.strip_prefix(SubmitKey::VARIABLE)?.strip_prefix('=')
}

/// Returns the key that `sender` has attached to a batch job or hetjob.
///
/// # Errors
/// The key is empty.
pub fn submit_key(sender: u32, message: &Message) -> Result<Option<SubmitKey>, Refusal> {
    let components = match message {
        Message::RequestSubmitBatchJob(desc) => std::slice::from_ref(&**desc),
        Message::RequestSubmitBatchHetJob(list) => &list.components[..],
        _ => return Ok(None),
    };
    let environment = components.first().map_or(&[][..], |first| &first.environment);
    let Some(key) = environment.iter().rev().find_map(|entry| key_in(entry)) else {
        return Ok(None);
    };
    if key.is_empty() {
        let text = format!("{} is empty; give it a value, or unset it", SubmitKey::VARIABLE);
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    let is_of_job = |entry: &&Text| !SESSION_VARIABLES.iter().any(|it| entry.starts_with(it));
    let mut variables: Vec<&str> = environment.iter().filter(is_of_job).map(|it| &**it).collect();
    variables.sort_unstable();
    let requests = components.iter().map(|desc| encoded_request(desc, sender));
    Ok(Some(SubmitKey::new(sender, digest([key]), digest(requests), digest(variables))))
}

/// Encodes a job without its environment, and without what differs between two runs of one command. Stored
/// digests depend on this layout.
fn encoded_request(desc: &JobDesc, sender: u32) -> Vec<u8> {
    let mut desc = Box::new(desc.clone());
    (desc.user_id, desc.group_id) = (owner_uid(&desc, sender), 0);
    (desc.alloc_node, desc.alloc_sid, desc.environment) = Default::default();
    // sbatch computes `--begin=now+1hour` anew, so the text of its command line counts instead.
    let has_times = time(desc.begin_time).or(time(desc.deadline)).is_some();
    desc.submit_line.take_if(|_| !has_times);
    if desc.submit_line.is_some() {
        (desc.begin_time, desc.deadline) = (UnixTime(0), UnixTime(0));
    }
    Message::RequestSubmitBatchJob(desc).to_bytes(Release::V26_05)
}

fn digest<const N: usize>(parts: impl IntoIterator<Item: AsRef<[u8]>>) -> [u8; N] {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.as_ref().len() as u64).to_le_bytes());
        hash.update(part);
    }
    let whole = hash.finalize();
    std::array::from_fn(|at| whole[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    type Change = fn(&mut JobDesc);

    fn key_after(change: Change) -> Result<Option<SubmitKey>, Refusal> {
        let environment = ["A=1", "SLURM_SUBMIT_KEY=k", "B=2"].map(Text::from).to_vec();
        let (script, submit_line) = (Some("true".into()), Some("sbatch --begin=now+60".into()));
        let mut desc = JobDesc { environment, script, submit_line, ..JobDesc::default() };
        desc.begin_time = UnixTime(1_000);
        change(&mut desc);
        submit_key(7, &Message::RequestSubmitBatchJob(Box::new(desc)))
    }

    #[test]
    fn a_repetition_may_come_later_and_from_another_session() {
        let first = key_after(|_| ()).unwrap().unwrap();
        let same: [Change; 4] = [
            |desc| desc.begin_time = UnixTime(1_005),
            |desc| (desc.alloc_sid, desc.alloc_node) = (9, Some("login2".into())),
            |desc| desc.environment.push("SSH_CONNECTION=elsewhere".into()),
            |desc| desc.environment.reverse(),
        ];
        assert_eq!(same.map(|change| key_after(change).unwrap()), [Some(first); 4]);
        let other: [Change; 7] = [
            |desc| desc.script = Some("false".into()),
            |desc| desc.submit_line = Some("sbatch --begin=now+61".into()),
            |desc| desc.environment[0] = "A=2".into(),
            |desc| desc.environment.push("WINDOW_SIZE=5".into()),
            |desc| desc.work_dir = Some("/b".into()),
            |desc| desc.argv = vec!["job".into(), "x".into()],
            |desc| desc.array_inx = Some("1-2".into()),
        ];
        assert!(other.into_iter().all(|change| key_after(change).unwrap().unwrap() != first));
    }

    #[test]
    fn an_empty_key_is_refused() {
        assert!(key_after(|desc| desc.environment[1] = "SLURM_SUBMIT_KEY=".into()).is_err());
        assert_eq!(
            key_after(|desc| desc.environment[1] = "SLURM_SUBMIT_KEYS=".into()).unwrap(),
            None
        );
    }
}
