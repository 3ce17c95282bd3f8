//! Field tracing: a tracing [`Reader`] records the name, offset, length and value of everything it
//! decodes.
//!
//! Derived decoders report each field. A hand-written decoder that reports none yields a single
//! part without children.

use crate::{DecodeError, Reader, Value, Visitor, Wire};

/// A piece of a message: a field, or an element of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Part {
    /// The field's name; `None` for an element.
    pub name: Option<&'static str>,
    /// Offset, in bytes.
    pub at: usize,
    /// Length, in bytes.
    pub bytes: usize,
    /// The decoded content.
    pub content: Content,
}

/// Decoded content of a [`Part`].
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// A leaf: a scalar, a list of scalars or an untraced type.
    Value(Value),
    /// Padding in place of a removed field.
    Filler(Vec<u8>),
    /// Fields.
    Record(Vec<Part>),
    /// Elements.
    List(Vec<Part>),
    /// Malformed or truncated.
    Unreadable,
}

impl Part {
    /// Converts the part to a value, omitting fields that the release lacks.
    pub fn value(&self) -> Value {
        match &self.content {
            Content::Value(value) => value.clone(),
            Content::Filler(bytes) => Value::Bytes(bytes.clone()),
            Content::List(parts) => Value::List(parts.iter().map(Self::value).collect()),
            Content::Record(parts) => {
                let named = |part: &Self| (part.name.unwrap_or_default(), part.value());
                let shown = parts.iter().filter(|part| !part.is_filler());
                Value::Record(shown.map(named).collect())
            }
            Content::Unreadable => Value::Null,
        }
    }

    /// Whether the part is filler.
    pub const fn is_filler(&self) -> bool {
        matches!(self.content, Content::Filler(_))
    }
}

/// The stack of unfinished parts, outermost first.
#[derive(Debug)]
pub(crate) struct Trace {
    /// Offset of the reader's input within its enclosing buffer.
    base: usize,
    open: Vec<Open>,
}

#[derive(Debug)]
struct Open {
    name: Option<&'static str>,
    at: usize,
    parts: Vec<Part>,
}

impl Trace {
    pub(crate) fn new(base: usize) -> Self {
        Self { base, open: vec![Open { name: None, at: base, parts: Vec::new() }] }
    }

    #[cold]
    fn begin(&mut self, name: Option<&'static str>, at: usize) {
        self.open.push(Open { name, at: self.base + at, parts: Vec::new() });
    }

    fn end(&mut self, at: usize, content: impl FnOnce(Vec<Part>) -> Content) {
        let Open { name, at: start, parts } = self.open.pop().expect("begin and end are paired");
        let bytes = self.base + at - start;
        let part = Part { name, at: start, bytes, content: content(parts) };
        let outer = self.open.last_mut().expect("the root is never ended");
        outer.parts.push(part);
    }

    /// Returns the top-level parts, closing any that an error interrupted.
    pub(crate) fn finish(mut self, at: usize) -> Vec<Part> {
        while self.open.len() > 1 {
            self.end(at, interrupted);
        }
        self.open.pop().map(|root| root.parts).unwrap_or_default()
    }
}

/// Builds the content of a decoded part. Keeps children only if they match `value`, since a
/// hand-written decoder may report only some fields.
fn settled(parts: Vec<Part>, value: Value) -> Content {
    let fits = match &value {
        Value::Record(fields) => parts.iter().all(|part| {
            let known = |name| fields.iter().any(|(field, _)| *field == name);
            part.name.is_some_and(|name| part.is_filler() || known(name))
        }),
        Value::List(items) => {
            items.len() == parts.len() && parts.iter().all(|part| part.name.is_none())
        }
        _ => false,
    };
    if parts.is_empty() || !fits {
        return Content::Value(value);
    }
    if matches!(value, Value::Record(_)) {
        return Content::Record(parts);
    }
    let plain = |part: &Part| matches!(&part.content, Content::Value(value) if value.is_plain());
    if parts.iter().all(plain) { Content::Value(value) } else { Content::List(parts) }
}

fn interrupted(parts: Vec<Part>) -> Content {
    match parts.first() {
        None => Content::Unreadable,
        Some(first) if first.name.is_none() => Content::List(parts),
        Some(_) => Content::Record(parts),
    }
}

/// Limit on a list's preallocation, in bytes per remaining input byte. Records are a few times
/// larger in memory than on the wire.
const ROOM_FACTOR: usize = 4;

/// Field tracing. Each method costs one branch when tracing is off.
impl Reader<'_> {
    /// Whether tracing is on.
    #[inline]
    pub const fn is_traced(&self) -> bool {
        self.trace.is_some()
    }

    /// Starts a field. It must be ended unless decoding fails.
    #[inline]
    pub fn begin(&mut self, name: &'static str) {
        let at = self.at();
        if let Some(trace) = &mut self.trace {
            trace.begin(Some(name), at);
        }
    }

    /// Ends the current field with the value that `show` produces.
    #[cold]
    pub fn end(&mut self, show: &dyn Fn(&mut dyn Visitor)) {
        let at = self.at();
        if let Some(trace) = &mut self.trace {
            let value = Value::of(|v| show(v));
            trace.end(at, |parts| settled(parts, value));
        }
    }

    /// Ends the current field as a record of the fields traced within it.
    pub fn end_record(&mut self) {
        let at = self.at();
        if let Some(trace) = &mut self.trace {
            trace.end(at, Content::Record);
        }
    }

    /// Reads and traces filler.
    pub fn filler(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Self) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        self.begin(name);
        let start = self.at();
        read(self)?;
        let at = self.at();
        let filler = self.last_bytes(at - start).to_vec();
        if let Some(trace) = &mut self.trace {
            trace.end(at, |_| Content::Filler(filler));
        }
        Ok(())
    }

    /// Reads and traces a field; for hand-written decoders.
    pub fn field<T: Wire>(&mut self, name: &'static str) -> Result<T, DecodeError> {
        self.field_with(name, T::decode, T::view)
    }

    /// Reads and traces a field with a custom decoder and view.
    pub fn field_with<T>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
        show: impl Fn(&T, &mut dyn Visitor),
    ) -> Result<T, DecodeError> {
        self.begin(name);
        let value = read(self)?;
        if self.is_traced() {
            self.end(&|v| show(&value, v));
        }
        Ok(value)
    }

    /// Reads and traces a list element.
    #[inline]
    pub fn element<T: Wire>(&mut self) -> Result<T, DecodeError> {
        if !self.is_traced() {
            return T::decode(self);
        }
        let at = self.at();
        if let Some(trace) = &mut self.trace {
            trace.begin(None, at);
        }
        let value = T::decode(self)?;
        self.end(&|v| value.view(v));
        Ok(value)
    }

    /// Reads and traces `count` elements; `count` must have been validated.
    pub(crate) fn list<T: Wire>(&mut self, count: usize) -> Result<Vec<T>, DecodeError> {
        let room = (self.left() * ROOM_FACTOR) / std::mem::size_of::<T>().max(1);
        let mut list = Vec::with_capacity(count.min(room));
        let before = self.left();
        while list.len() < count {
            if list.len() == list.capacity() {
                list.reserve_exact(self.more(&list, before).min(count - list.len()));
            }
            if self.is_traced() {
                list.push(self.element()?);
            } else {
                T::push_onto(&mut list, self)?;
            }
        }
        Ok(list)
    }

    /// Estimates how many more elements the input holds from their average size so far; `before` is
    /// the input length at the start of the list. At least doubles the list.
    #[cold]
    fn more<T>(&self, list: &[T], before: usize) -> usize {
        let taken = (before - self.left()).max(1);
        (self.left() * list.len() / taken).max(list.len()).max(1)
    }

    /// Reads and traces a list whose count was read and validated earlier.
    pub fn elements<T: Wire>(
        &mut self,
        name: &'static str,
        count: usize,
    ) -> Result<Vec<T>, DecodeError> {
        self.field_with(name, |r| r.list(count), Vec::view)
    }
}
