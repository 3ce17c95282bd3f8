//! FLURM's own flags in Slurm's fields. The table is closed.

/// A group has the field's type and the highest bit that Slurm 26.05 uses in it (slurm.h, slurmdb.h).
macro_rules! spare_bits {
    ($($type:ident above $used:literal { $($(#[$doc:meta])* $name:ident = $bit:literal;)* })*) => {
        $($($(#[$doc])* pub const $name: $type = 1 << $bit;)*)*

        #[test]
        fn every_bit_survives_beside_all_other_flags() {
            $(let mut flags: $type = (2 << $used) - 1;
            $(assert_eq!((flags | $name) & !$name, flags, stringify!($name));
            flags |= $name;)*
            assert_ne!(flags, 0);)*
        }
    };
}

spare_bits! {
    u64 above 51 {
        /// Of a job: an operator assigned its QOS.
        QOS_GRANTED = 63;
        /// Of a job: a `--nodelist` longer than its minimum node count names candidates, as for
        /// clients since 23.02.
        NODES_ARE_CANDIDATES = 62;
        /// Of a job: the client that waits for the allocation belongs to another cluster.
        REMOTE_CLIENT = 61;
        /// Of a job, and never stored: a memory limit has raised the CPUs per node.
        CPUS_RAISED = 56;
    }
    u32 above 12 {
        /// Of a step: the controller has set the CPUs per task, and srun does not know them.
        IMPLIED_CPUS = 31;
    }
    u64 above 42 {
        /// Of every reservation that a controller proposes. One without it comes from a log of 0.1.0,
        /// and keeps that release's rules of access, overlap and attraction.
        REVISED = 62;
        /// Of a reservation's update, and not stored: nodes are added or removed until there are
        /// `nodes_wanted`.
        RESIZE = 61;
        /// Of a reservation: its end was given as `EndTime`, so it stays when the start moves.
        FIXED_END = 60;
    }
    u32 above 22 {
        /// Of a trigger's events: it was set by SLUID, by which `strigger --get` then finds it.
        BY_SLUID = 31;
    }
    u16 above 7 {
        /// Of `PrologFlags`: `SchedulerParameters=nohold_on_prolog_fail`.
        RETRY_ELSEWHERE = 15;
        /// Of `PrologFlags`: `SchedulerParameters=ignore_prefer_validation`.
        IGNORE_PREFER_VALIDATION = 14;
        /// Of `PrologFlags`: `LicenseParameters=RemoteFuzzyMatch`.
        REMOTE_FUZZY_MATCH = 13;
    }
    u16 above 11 {
        /// Of `PriorityFlags`: `PriorityUsageResetPeriod=NOW`.
        RESET_NOW = 15;
    }
    u32 above 18 {
        /// Of the configuration's flags, for accounting: `JobAcctGatherType` is not set.
        NO_USAGE = 31;
    }
    u32 above 12 {
        /// Of a cluster's registration: the controller is a `flurmctld` that can join a federation.
        /// The server sets it, and no reply shows it.
        FEDERATING_CONTROLLER = 31;
    }
}
