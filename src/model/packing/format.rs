//! The stored form of a packed [`Batch`]. It has an empty environment, which no submission has, and
//! this in `script`:
//!
//! ```text
//! batch  = NUL packed packed          the script, then the environment
//! packed = [ "~" id ] body            with a base, the body is a delta against it
//! body   = "#" id | length ":" text
//! id     = 32 hexadecimal digits
//! ```

use std::fmt;

use super::texts::{TextId, TextKey};
use crate::Batch;

const MARK: char = '\0';
const ID_DIGITS: usize = 32;

/// A text, or a delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Body<'a> {
    Inline(&'a str),
    Stored(TextId),
}

/// A script or an environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Packed<'a> {
    pub(super) base: Option<TextId>,
    pub(super) body: Body<'a>,
}

/// The parsed form of a packed batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PackedBatch<'a> {
    pub(super) script: Packed<'a>,
    pub(super) environment: Packed<'a>,
}

fn split_id(text: &str) -> Option<(TextId, &str)> {
    let (digits, rest) = text.split_at_checked(ID_DIGITS)?;
    Some((TextId(u128::from_str_radix(digits, 16).ok()?.to_be_bytes()), rest))
}

impl<'a> Packed<'a> {
    fn split(text: &'a str) -> Option<(Self, &'a str)> {
        let (base, text) = match text.strip_prefix('~') {
            Some(rest) => split_id(rest).map(|(id, rest)| (Some(id), rest))?,
            None => (None, text),
        };
        if let Some(rest) = text.strip_prefix('#') {
            return split_id(rest).map(|(id, rest)| (Self { base, body: Body::Stored(id) }, rest));
        }
        let (length, rest) = text.split_once(':')?;
        let (inline, rest) = rest.split_at_checked(length.parse().ok()?)?;
        Some((Self { base, body: Body::Inline(inline) }, rest))
    }

    fn stored_body(self) -> Option<TextId> {
        match self.body {
            Body::Stored(id) => Some(id),
            Body::Inline(_) => None,
        }
    }

    /// The whole stored text that this one is, or is derived from.
    pub(super) fn origin(self) -> Option<TextId> {
        self.base.or(self.stored_body())
    }
}

impl fmt::Display for Packed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(TextId(id)) = self.base {
            write!(f, "~{:0ID_DIGITS$x}", u128::from_be_bytes(id))?;
        }
        match self.body {
            Body::Stored(TextId(id)) => write!(f, "#{:0ID_DIGITS$x}", u128::from_be_bytes(id)),
            Body::Inline(text) => write!(f, "{}:{text}", text.len()),
        }
    }
}

impl<'a> PackedBatch<'a> {
    /// Returns `None` if the batch is not packed.
    pub(crate) fn of(batch: &'a Batch) -> Option<Self> {
        let text = batch.script.strip_prefix(MARK).filter(|_| batch.environment.is_empty())?;
        let (script, rest) = Packed::split(text)?;
        let (environment, rest) = Packed::split(rest)?;
        rest.is_empty().then_some(Self { script, environment })
    }

    /// The stored texts to which a batch of user `uid` refers.
    pub(crate) fn keys(uid: u32, batch: &'a Batch) -> impl Iterator<Item = TextKey> {
        let both = Self::of(batch).into_iter().flat_map(|it| [it.script, it.environment]);
        both.flat_map(|it| [it.base, it.stored_body()]).flatten().map(move |id| TextKey { uid, id })
    }

    /// Builds a packed batch from the formatted [`Packed`] of its script and of its environment.
    pub(super) fn build(original: &Batch, script: &str, environment: &str) -> Batch {
        Batch {
            script: [MARK.encode_utf8(&mut [0]), script, environment].concat(),
            argv: original.argv.clone(),
            environment: Default::default(),
            spank_environment: original.spank_environment.clone(),
        }
    }
}
