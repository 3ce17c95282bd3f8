//! The default output file of a batch job, as accounting records have it.

use crate::Release;

const PATTERNS: [&str; 2] = ["slurm-%j.out", "slurm-%A_%a.out"];

/// Prefixes a default `std_out` with `work_dir`, as releases before 25.11 do. Their sacct joins a
/// relative path to the directory without a slash.
pub fn qualify_default_output(
    std_out: &mut Option<String>,
    work_dir: Option<&str>,
    release: Release,
) {
    if release < Release::V25_11
        && let (Some(path), Some(directory)) = (std_out, work_dir)
        && PATTERNS.contains(&path.as_str())
    {
        *path = format!("{directory}/{path}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_of_an_older_release_gets_the_directory() {
        for (path, release, expected) in [
            ("slurm-%j.out", Release::V24_11, "/home/slurm-%j.out"),
            ("slurm-%A_%a.out", Release::V25_05, "/home/slurm-%A_%a.out"),
            ("slurm-%j.out", Release::V25_11, "slurm-%j.out"),
            ("own.log", Release::V24_11, "own.log"),
        ] {
            let mut path = Some(path.to_owned());
            qualify_default_output(&mut path, Some("/home"), release);
            assert_eq!(path.as_deref(), Some(expected));
        }
    }
}
