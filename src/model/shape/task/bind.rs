//! Slurm's encoding of `--cpu-bind` (slurm.h, `CPU_BIND_*`).

/// Report each task's binding.
pub const VERBOSE: u32 = 1 << 0;
/// Bind to threads.
pub const THREADS: u32 = 1 << 1;
/// Bind to cores.
pub const CORES: u32 = 1 << 2;
/// Bind to sockets.
pub const SOCKETS: u32 = 1 << 3;
/// Bind to NUMA domains.
pub const DOMAINS: u32 = 1 << 4;
/// Do not bind.
pub const NONE: u32 = 1 << 5;
/// `rank`: bind to the CPU with the task's local ID.
pub const RANK: u32 = 1 << 6;
/// `map_cpu`: bind to listed CPUs.
pub const MAP: u32 = 1 << 7;
/// `mask_cpu`: bind to listed CPU masks.
pub const MASK: u32 = 1 << 8;
/// `rank_ldom`: bind to the NUMA domain with the task's local ID.
pub const DOMAIN_RANK: u32 = 1 << 9;
/// `map_ldom`: bind to listed NUMA domains.
pub const DOMAIN_MAP: u32 = 1 << 10;
/// `mask_ldom`: bind to listed masks of NUMA domains.
pub const DOMAIN_MASK: u32 = 1 << 11;
/// Use one thread per core.
pub const ONE_THREAD: u32 = 1 << 13;
/// Bits that select the granularity of automatic binding.
pub const TO: u32 = THREADS | CORES | SOCKETS | DOMAINS;
/// Bits that select an explicit binding.
pub const BY_HAND: u32 = NONE | RANK | MAP | MASK | DOMAIN_RANK | DOMAIN_MAP | DOMAIN_MASK;

const GRANULARITY_KEYWORDS: [(u32, &str); 4] =
    [(THREADS, "threads"), (CORES, "cores"), (SOCKETS, "sockets"), (DOMAINS, "ldoms")];
const EXPLICIT_KEYWORDS: [(u32, &str); 7] = [
    (NONE, "none"),
    (RANK, "rank"),
    (MAP, "map_cpu:"),
    (MASK, "mask_cpu:"),
    (DOMAIN_RANK, "rank_ldom"),
    (DOMAIN_MAP, "map_ldom:"),
    (DOMAIN_MASK, "mask_ldom:"),
];

/// Returns the keyword of the granularity in `kind`.
pub(super) fn granularity(kind: u32) -> Option<&'static str> {
    keywords(kind, &GRANULARITY_KEYWORDS).next()
}

/// Returns the keyword of the explicit binding in `kind`. It ends in a colon if a list follows.
pub(super) fn explicit(kind: u32) -> Option<&'static str> {
    keywords(kind, &EXPLICIT_KEYWORDS).next()
}

/// Formats all bits as keywords, for messages.
pub(super) fn describe(kind: u32) -> String {
    let all = keywords(kind, &[(VERBOSE, "verbose")])
        .chain(granularity(kind))
        .chain(explicit(kind))
        .chain(keywords(kind, &[(ONE_THREAD, "one_thread")]));
    all.map(|word| word.trim_end_matches(':')).collect::<Vec<_>>().join(",")
}

fn keywords(kind: u32, table: &[(u32, &'static str)]) -> impl Iterator<Item = &'static str> {
    table.iter().filter(move |(bit, _)| kind & bit != 0).map(|(_, word)| *word)
}
