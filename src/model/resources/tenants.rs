//! Tracks the users or MCS labels on a node, for `--exclusive=user` and `--exclusive=mcs`.

/// The users or MCS labels of a node's jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tenants {
    /// The node has no jobs.
    #[default]
    Nobody,
    /// All jobs belong to one tenant.
    One {
        /// The user, or the label (`JobSpec::tenant`).
        who: u64,
        /// One of the jobs excludes other tenants.
        closed: bool,
    },
    /// Jobs belong to several tenants.
    Several,
}

impl Tenants {
    /// Whether a job of tenant `who` may start. `closed` is whether that job excludes other
    /// tenants.
    pub fn admit(self, who: u64, closed: bool) -> bool {
        match self {
            Self::Nobody => true,
            Self::One { who: other, closed: theirs } => other == who || !(closed || theirs),
            Self::Several => !closed,
        }
    }

    /// The tenants after adding a job.
    #[must_use]
    pub fn with(self, who: u64, closed: bool) -> Self {
        match self {
            Self::Nobody => Self::One { who, closed },
            Self::One { who: other, closed: theirs } if other == who => {
                Self::One { who, closed: closed || theirs }
            }
            Self::One { .. } | Self::Several => Self::Several,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exclusive_jobs_and_other_tenants_exclude_each_other() {
        let alice = Tenants::default().with(1, false);
        assert!(alice.admit(1, true) && alice.admit(2, false) && !alice.admit(2, true));
        let closed = alice.with(1, true);
        assert!(closed.admit(1, false) && !closed.admit(2, false));
        let both = alice.with(2, false);
        assert!(both.admit(3, false) && !both.admit(1, true));
    }
}
