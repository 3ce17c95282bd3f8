//! The types of annotations and extensions, and their stored texts.

use flurm_base::{Hostlist, JobId, Span, Time};

use crate::{Amounts, NodeName, Refusal, Topology};

/// A value that is stored as text.
pub trait Stored<'a>: Sized {
    /// Returns the text.
    fn encode(&self) -> String;
    /// Reads a text of [`Self::encode`].
    fn decode(text: &'a str) -> Option<Self>;
}

macro_rules! stored {
    (|$value:ident, $text:ident| $($type:ty { encode: $encode:expr, decode: $decode:expr $(,)? })*) => {
        $(impl<'a> Stored<'a> for $type {
            fn encode(&self) -> String {
                let $value = self;
                $encode
            }

            fn decode($text: &'a str) -> Option<Self> {
                $decode
            }
        })*
    };
    ($($type:ty),*) => {
        stored!(|value, text| $($type { encode: value.to_string(), decode: text.parse().ok() })*);
    };
}

/// A hostlist as it was written.
#[derive(Clone, Copy, Debug)]
pub struct Hosts<'a>(pub &'a str);

impl Hosts<'_> {
    /// Its nodes in order, with repetitions.
    pub fn names(self) -> Option<Vec<NodeName>> {
        Some(Hostlist::parse(self.0).ok()?.iter().map(NodeName::from).collect())
    }
}

/// A list of counts in the syntax of `--nodes`.
#[derive(Clone, Copy, Debug)]
pub struct Counts<'a>(pub &'a str);

/// A value of [`JobSpec::target`](crate::JobSpec::target).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target<'a>(pub &'a str);

/// A number that is stored by its bits.
pub struct Bits(pub(crate) f64);

/// CPUs, memory in MB and billing in thousandths.
pub type RecordedTres = [u64; 3];

/// The cancelled tasks of an array's own record.
#[derive(PartialEq, Eq)]
#[non_exhaustive]
pub enum Cancelled {
    /// Others remained.
    Some,
    /// A request named every remaining task.
    All,
}

/// The progress of an expedited requeue.
#[derive(PartialEq, Eq)]
#[non_exhaustive]
pub enum Expediting {
    /// No node is known to have failed.
    Begun,
    /// A node or its epilog has failed.
    NodeFault,
}

/// A job's billing under earlier weights.
pub struct FixedBilling {
    pub(crate) allocated: f64,
    /// In thousandths.
    pub(crate) requested: u64,
}

/// The TRES of an attempt, without billing.
pub struct LastTres {
    /// The job's restart count during that attempt.
    pub(crate) restarts: u64,
    pub(crate) amounts: Amounts,
}

/// The usual count of unused CPUs, and the nodes that have another.
#[derive(PartialEq, Eq)]
pub struct UnusedCpus<'a> {
    pub(crate) usual: u64,
    pub(crate) others: Vec<(&'a str, u64)>,
}

/// IMEX channels. With segments, each is limited to a hostlist.
pub struct Channels<'a>(pub(crate) Vec<(u32, Option<&'a str>)>);

/// The nodes that a job keeps, and for how long.
pub struct KeptNodes<'a> {
    pub(crate) job: JobId,
    pub(crate) until: Time,
    pub(crate) nodes: Hosts<'a>,
}

stored!(bool, u16, u32, u64, i64, f64);
stored! {
    |value, text|
    &'a str { encode: (*value).to_owned(), decode: Some(text) }
    Hosts<'a> { encode: value.0.to_owned(), decode: Some(Self(text)) }
    Counts<'a> { encode: value.0.to_owned(), decode: Some(Self(text)) }
    Target<'a> { encode: value.0.to_owned(), decode: Some(Self(text)) }
    Time { encode: value.0.encode(), decode: i64::decode(text).map(Self) }
    Span { encode: value.as_secs().encode(), decode: u64::decode(text).map(Self::secs) }
    Bits { encode: value.0.to_bits().encode(), decode: Some(Self(f64::from_bits(u64::decode(text)?))) }
    RecordedTres { encode: value.to_vec().encode(), decode: Vec::decode(text)?.first_chunk().copied() }
    Cancelled {
        encode: if *value == Self::All { "all" } else { "" }.into(),
        decode: Some(if text == "all" { Self::All } else { Self::Some }),
    }
    Expediting {
        encode: if *value == Self::NodeFault { "node_fault" } else { "" }.into(),
        decode: Some(if text == "node_fault" { Self::NodeFault } else { Self::Begun }),
    }
    Option<Topology> {
        encode: value.as_ref().map(Topology::to_hex).unwrap_or_default(),
        decode: if text.is_empty() { Some(None) } else { Topology::from_hex(text).map(Some) },
    }
    Refusal {
        encode: format!("{} {}", value.errno.number(), value.text),
        decode: {
            let (number, text) = text.split_once(' ')?;
            let mut errnos = crate::job::rejected::ERRNOS.into_iter();
            Some(Self::new(errnos.find(|errno| number.parse() == Ok(errno.number()))?, text))
        },
    }
    FixedBilling {
        encode: format!("{},{}", value.allocated, value.requested),
        decode: {
            let (allocated, requested) = text.split_once(',')?;
            Some(Self { allocated: f64::decode(allocated)?, requested: u64::decode(requested)? })
        },
    }
    LastTres {
        encode: {
            let Amounts { cpus, memory_mb, nodes, others, .. } = &value.amounts;
            let others = named_counts(others.iter().map(|(name, count)| (&**name, *count)));
            format!("{},{cpus},{memory_mb},{nodes}{others}", value.restarts)
        },
        decode: {
            let mut fields = text.split(',');
            let mut next = || u64::decode(fields.next()?);
            let [restarts, cpus, memory_mb, nodes] = [next()?, next()?, next()?, next()?];
            let others = fields.filter_map(named_count).map(|it| (it.0.into(), it.1)).collect();
            let amounts = Amounts { cpus, memory_mb, nodes, others, ..Amounts::default() };
            Some(Self { restarts, amounts })
        },
    }
    UnusedCpus<'a> {
        encode: format!("{}{}", value.usual, named_counts(value.others.iter().copied())),
        decode: {
            let mut fields = text.split(',');
            let usual = u64::decode(fields.next()?)?;
            Some(Self { usual, others: fields.filter_map(named_count).collect() })
        },
    }
    Channels<'a> {
        encode: Vec::from_iter(value.0.iter().map(|(id, nodes)| {
            nodes.map_or_else(|| id.to_string(), |nodes| format!("{id}={nodes}"))
        })).join(" "),
        decode: Some(Self(Vec::from_iter(text.split(' ').filter_map(|entry| {
            let (id, nodes) = entry.split_once('=').map_or((entry, None), |it| (it.0, Some(it.1)));
            Some((u32::decode(id)?, nodes))
        })))),
    }
    KeptNodes<'a> {
        encode: format!("{} {} {}", value.job, value.until.0, value.nodes.0),
        decode: {
            let mut fields = text.splitn(3, ' ');
            let (job, until) = (JobId(u32::decode(fields.next()?)?), Time::decode(fields.next()?)?);
            Some(Self { job, until, nodes: Hosts(fields.next()?) })
        },
    }
}

impl Stored<'_> for () {
    fn encode(&self) -> String {
        String::new()
    }

    fn decode(_text: &str) -> Option<Self> {
        Some(())
    }
}

impl<'a, T: Stored<'a>> Stored<'a> for Vec<T> {
    fn encode(&self) -> String {
        Vec::from_iter(self.iter().map(T::encode)).join(",")
    }

    fn decode(text: &'a str) -> Option<Self> {
        text.split(',').filter(|_| !text.is_empty()).map(T::decode).collect()
    }
}

fn named_counts<'a>(all: impl Iterator<Item = (&'a str, u64)>) -> String {
    all.map(|(name, count)| format!(",{name}={count}")).collect()
}

fn named_count(field: &str) -> Option<(&str, u64)> {
    field.rsplit_once('=').and_then(|(name, count)| Some((name, count.parse().ok()?)))
}

impl Topology {
    /// Encodes it as the value of an [`Extension::Topology`](crate::Extension).
    pub fn to_hex(&self) -> String {
        let digit = |nibble: u8| char::from_digit(nibble.into(), 16).unwrap_or('0');
        let bytes = flurm_base::codec::encode(self);
        bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
    }

    fn from_hex(text: &str) -> Option<Self> {
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..text.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        flurm_base::codec::decode(&bytes).ok()
    }
}
