//! The script and environment of a batch job, in `hash.N/job.ID`.

use flurm_wire::{DecodeError, Fault, NO_VAL, Reader, Release, text};

use super::{JobStateRecord, StateError};

/// The number of `hash.N` directories.
const HASH_DIRECTORIES: u32 = 10;

/// The paths of a batch job's files, relative to `StateSaveLocation`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BatchFiles {
    /// Read by [`read_script`].
    pub script: String,
    /// Read by [`read_environment`].
    pub environment: String,
}

/// Returns the paths of a job's files, or `None` if it is not a batch job.
///
/// The tasks of an array share the files of the array. Each component of a heterogeneous job has
/// its own, but only the first component's script runs.
pub fn batch_files(job: &JobStateRecord) -> Option<BatchFiles> {
    let id = if job.array_task_id == NO_VAL { job.job_id } else { job.array_job_id };
    let directory = format!("hash.{}/job.{id}", id % HASH_DIRECTORIES);
    (job.batch_flag != 0).then(|| BatchFiles {
        script: format!("{directory}/script"),
        environment: format!("{directory}/environment"),
    })
}

/// Reads a script, which is stored with a final NUL. `path` is for the error.
///
/// Bytes that are not UTF-8 are escaped by [`text::from_bytes`], as in every other string.
pub fn read_script(path: &str, bytes: &[u8]) -> Result<String, StateError> {
    let mut r = Reader::new(Release::OLDEST, bytes);
    let script = next_string(&mut r).and_then(|script| r.finish().map(|()| script));
    script.map_err(|error| StateError::malformed(path, None, error))
}

/// Reads an environment as `NAME=VALUE` strings. `path` is for the error.
///
/// The variables in the job's `details.env_sup` replace or follow these at launch.
pub fn read_environment(path: &str, bytes: &[u8]) -> Result<Vec<String>, StateError> {
    let mut r = Reader::new(Release::OLDEST, bytes);
    let mut read = || {
        // The count alone is in the byte order of slurmctld's host.
        let count = u32::from_ne_bytes(r.u32()?.to_be_bytes());
        r.check_count(count)?;
        let variables = (0..count).map(|_| next_string(&mut r)).collect::<Result<_, _>>()?;
        r.finish().map(|()| variables)
    };
    read().map_err(|error| StateError::malformed(path, None, error))
}

fn next_string(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    let Some(length) = r.ahead().iter().position(|byte| *byte == 0) else {
        r.rest();
        return Err(r.fault(Fault::Unterminated));
    };
    let string = r.take(length + 1)?;
    Ok(text::from_bytes(&string[..length]))
}
