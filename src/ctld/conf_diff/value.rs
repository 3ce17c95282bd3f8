//! Formats values as an administrator writes them.

use std::fmt::Display;

use flurm_base::{BitSet, Span, hostlist};
use flurm_model::{
    EnforcePartLimits, InitialState, KeepPartitions, Limit, Memory, NodeName, OverSubscribe,
    PartitionName, PartitionState, PreemptMode, PreemptType, ReturnToService, SelectUnit, Storage,
    UsageReset,
};

/// A value of a configuration key. An unset value is empty.
pub(super) trait Value {
    fn text(&self) -> String;
}

macro_rules! values {
    ($it:ident => $text:expr; $($type:ty),*) => {$(
        impl Value for $type {
            fn text(&self) -> String {
                let $it = self;
                $text
            }
        }
    )*};
}

values!(it => it.to_string(); u8, u16, u32, u64, String, BitSet, PartitionName);
values!(it => format!("{it:?}").to_uppercase();
    EnforcePartLimits, InitialState, PartitionState, PreemptMode, UsageReset);
values!(it => format!("{it:?}").to_lowercase(); PreemptType, SelectUnit, Storage);
values!(it => (if *it { "YES" } else { "NO" }).to_owned(); bool);
values!(it => (*it as u8).to_string(); ReturnToService);
values!(it => it.join(","); Vec<String>);
values!(it => hostlist::compress(it.iter().map(NodeName::as_str)); Vec<NodeName>);
values!(it => format!("{}-{}", it.0, it.1); (u16, u16));
values!(it => match it.0 {
    micros if micros.is_multiple_of(1_000_000) => format!("{}s", micros / 1_000_000),
    micros if micros.is_multiple_of(1_000) => format!("{}ms", micros / 1_000),
    micros => format!("{micros}us"),
}; Span);
values!(it => match it {
    Limit::Max(count) => count.to_string(),
    Limit::Unlimited => "UNLIMITED".to_owned(),
}; Limit);
values!(it => match it {
    Memory::PerCpu(mb) => format!("{mb}M per CPU"),
    Memory::PerNode(mb) => format!("{mb}M per node"),
}; Memory);
values!(it => match it {
    OverSubscribe::No => "NO".to_owned(),
    OverSubscribe::Exclusive => "EXCLUSIVE".to_owned(),
    OverSubscribe::Yes(count) => format!("YES:{count}"),
    OverSubscribe::Force(count) => format!("FORCE:{count}"),
}; OverSubscribe);
values!(it => match it {
    KeepPartitions::Nothing => String::new(),
    KeepPartitions::State => "KeepPartState".to_owned(),
    KeepPartitions::All => "KeepPartInfo".to_owned(),
}; KeepPartitions);

impl<T: Value> Value for Option<T> {
    fn text(&self) -> String {
        self.as_ref().map(T::text).unwrap_or_default()
    }
}

impl<T: Display> Value for Vec<(String, T)> {
    fn text(&self) -> String {
        self.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(",")
    }
}
