//! The texts of annotations and extensions.

use flurm_base::{JobId, Span, Time, codec, hex};

use crate::job::details::*;
use crate::{Refusal, Topology};

/// A value that is stored as text.
pub(super) trait Text: Sized {
    fn encode(&self) -> String;
    fn decode(text: &str) -> Option<Self>;
}

macro_rules! texts {
    (|$value:ident, $text:ident| $($type:ty { encode: $encode:expr, decode: $decode:expr $(,)? })*) => {
        $(impl Text for $type {
            fn encode(&self) -> String {
                let $value = self;
                $encode
            }

            fn decode($text: &str) -> Option<Self> {
                $decode
            }
        })*
    };
    ($($type:ty),*) => {
        texts!(|value, text| $($type { encode: value.to_string(), decode: text.parse().ok() })*);
    };
}

texts!(bool, u16, u32, u64, i64);
texts! {
    |value, text|
    String { encode: value.clone(), decode: Some(text.to_owned()) }
    Float { encode: value.0.to_string(), decode: text.parse().ok().map(Self) }
    Time { encode: value.micros().encode(), decode: i64::decode(text).map(Self::from_micros) }
    Span { encode: value.as_secs().encode(), decode: u64::decode(text).map(Self::secs) }
    FairShare {
        encode: value.0.0.to_bits().encode(),
        decode: Some(Self(Float(f64::from_bits(u64::decode(text)?)))),
    }
    [u64; 3] { encode: value.to_vec().encode(), decode: Vec::decode(text)?.try_into().ok() }
    Cancelled {
        encode: if *value == Self::All { "all" } else { "" }.into(),
        decode: Some(if text == "all" { Self::All } else { Self::Some }),
    }
    Expediting {
        encode: if *value == Self::NodeFault { "node_fault" } else { "" }.into(),
        decode: Some(if text == "node_fault" { Self::NodeFault } else { Self::Begun }),
    }
    Option<Topology> {
        encode: value.as_ref().map_or_else(String::new, |topology| {
            hex::encode(&codec::in_version(27, || codec::encode(topology)))
        }),
        decode: match text {
            "" => Some(None),
            _ => codec::decode_version(27, &hex::decode(text)?).ok().map(Some),
        },
    }
    Refusal {
        encode: format!("{} {}", value.errno.0, value.text),
        decode: {
            let (number, text) = text.split_once(' ')?;
            let mut errnos = crate::job::rejected::ERRNOS.into_iter();
            Some(Self::new(errnos.find(|errno| number.parse() == Ok(errno.0))?, text))
        },
    }
    FixedBilling {
        encode: format!("{},{}", value.allocated.0, value.requested),
        decode: {
            let (allocated, requested) = text.split_once(',')?;
            Some(Self { allocated: Float::decode(allocated)?, requested: u64::decode(requested)? })
        },
    }
    LastTres {
        encode: {
            let Self { restarts, cpus, memory_mb, nodes, others } = value;
            let others = named_counts(others.iter().map(|(name, count)| (&**name, *count)));
            format!("{restarts},{cpus},{memory_mb},{nodes}{others}")
        },
        decode: {
            let mut fields = text.split(',');
            let mut next = || u64::decode(fields.next()?);
            let [restarts, cpus, memory_mb, nodes] = [next()?, next()?, next()?, next()?];
            let others = fields.filter_map(named_count).collect();
            Some(Self { restarts, cpus, memory_mb, nodes, others })
        },
    }
    UnusedCpus {
        encode: {
            let others = value.others.iter().map(|(name, count)| (name.as_str(), *count));
            format!("{}{}", value.usual, named_counts(others))
        },
        decode: {
            let mut fields = text.split(',');
            let usual = u64::decode(fields.next()?)?;
            Some(Self { usual, others: fields.filter_map(named_count).collect() })
        },
    }
    Channels {
        encode: Vec::from_iter(value.0.iter().map(|(id, nodes)| {
            nodes.as_ref().map_or_else(|| id.to_string(), |nodes| format!("{id}={nodes}"))
        })).join(" "),
        decode: Some(Self(Vec::from_iter(text.split(' ').filter_map(|entry| {
            let (id, nodes) = entry.split_once('=').map_or((entry, None), |it| (it.0, Some(it.1)));
            Some((u32::decode(id)?, nodes.map(str::to_owned)))
        })))),
    }
    KeptNodes {
        encode: format!("{} {} {}", value.job, value.until.micros(), value.nodes),
        decode: {
            let mut fields = text.splitn(3, ' ');
            let (job, until) = (JobId(u32::decode(fields.next()?)?), Time::decode(fields.next()?)?);
            Some(Self { job, until, nodes: fields.next()?.to_owned() })
        },
    }
}

impl<T: Text> Text for Box<T> {
    fn encode(&self) -> String {
        T::encode(self)
    }

    fn decode(text: &str) -> Option<Self> {
        T::decode(text).map(Self::new)
    }
}

impl<T: Text> Text for Vec<T> {
    fn encode(&self) -> String {
        Vec::from_iter(self.iter().map(T::encode)).join(",")
    }

    fn decode(text: &str) -> Option<Self> {
        text.split(',').filter(|_| !text.is_empty()).map(T::decode).collect()
    }
}

fn named_counts<'a>(all: impl Iterator<Item = (&'a str, u64)>) -> String {
    all.map(|(name, count)| format!(",{name}={count}")).collect()
}

fn named_count<'a, N: From<&'a str>>(field: &'a str) -> Option<(N, u64)> {
    field.rsplit_once('=').and_then(|(name, count)| Some((name.into(), count.parse().ok()?)))
}
