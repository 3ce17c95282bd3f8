//! Released items that the crate no longer uses. Each group is re-exported by the module that it is
//! named for.

pub(crate) mod slurm_state {
    use flurm_wire::Release;

    /// Three of the releases whose state files can be read. [`Release::ALL`] has all of them.
    pub const RELEASES: [Release; 3] = [Release::V22_05, Release::V24_11, Release::V26_05];
}
