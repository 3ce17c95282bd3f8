//! Reads and sets the fields of any message by name, through its encoding.

use std::ops::Range;

use flurm_wire::{Content, Message, Part, Reader, Registry, Release, Value, Wire, Writer};

/// A field that is not itself a record.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) name: &'static str,
    pub(crate) value: Value,
    /// Its place in the encoded body.
    range: Range<usize>,
}

/// A value for a field.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// Cut to the width of the field, so -1 is `INFINITE` and -2 is `NO_VAL`.
    Number(i64),
    Text(String),
    List(Vec<Self>),
    /// An encoded value.
    Bytes(Vec<u8>),
}

/// A message in the encoding of one release.
#[derive(Clone, Debug)]
pub(crate) struct Editor {
    pub(crate) release: Release,
    body: Vec<u8>,
    pub(crate) message: Message,
    pub(crate) fields: Vec<Field>,
}

fn collect(parts: Vec<Part>, fields: &mut Vec<Field>) {
    for Part { name, at, bytes, content } in parts {
        match (name, content) {
            (_, Content::Record(parts) | Content::List(parts)) => collect(parts, fields),
            (Some(name), Content::Value(value)) => {
                fields.push(Field { name, value, range: at..at + bytes });
            }
            (None, Content::Value(_)) | (_, Content::Filler(_) | Content::Unreadable) => {}
        }
    }
}

impl Field {
    /// Whether it holds a time.
    pub(crate) fn is_time(&self) -> bool {
        matches!(self.value, Value::Signed(_)) && self.range.len() == size_of::<i64>()
    }

    /// The number of its bits, if it holds a number.
    pub(crate) fn bits(&self) -> Option<u64> {
        let is_number =
            matches!(self.value, Value::Unsigned(_) | Value::Signed(_) | Value::Boolean(_));
        is_number.then_some(self.range.len() as u64 * 8)
    }
}

impl Input {
    fn encode(&self, width: usize, w: &mut Writer) {
        match self {
            Self::Number(number) => {
                w.raw(&number.to_be_bytes()[size_of::<i64>().saturating_sub(width)..])
            }
            Self::Text(text) => Some(text.clone()).encode(w),
            Self::List(items) => {
                w.count(items.len());
                items.iter().for_each(|item| item.encode(size_of::<u32>(), w));
            }
            Self::Bytes(bytes) => w.raw(bytes),
        }
    }
}

impl Editor {
    /// Returns `None` if the release cannot carry the message.
    pub(crate) fn new(message: &Message, release: Release) -> Option<Self> {
        Self::decode(message.msg_type(), release, message.to_bytes(release))
    }

    fn decode(msg_type: u16, release: Release, body: Vec<u8>) -> Option<Self> {
        let mut reader = Reader::traced(release, &body, 0);
        let message = <Message as Registry>::decode_from(msg_type, &mut reader).ok()?;
        reader.finish().ok()?;
        let mut fields = Vec::new();
        collect(reader.into_parts(), &mut fields);
        Some(Self { release, body, message, fields })
    }

    /// The first field of this name.
    pub(crate) fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }

    pub(crate) fn bytes(&self, field: &Field) -> &[u8] {
        &self.body[field.range.clone()]
    }

    /// Sets the first field of this name. Returns false, and changes nothing, if the message has no such
    /// field or would no longer decode.
    pub(crate) fn set(&mut self, name: &str, input: &Input) -> bool {
        let Some(field) = self.field(name) else { return false };
        let mut writer = Writer::new(self.release);
        input.encode(field.range.len(), &mut writer);
        let mut body = self.body.clone();
        body.splice(field.range.clone(), writer.into_bytes());
        Self::decode(self.message.msg_type(), self.release, body).map(|it| *self = it).is_some()
    }
}

/// The encoding of the first part of this name, which may be a record or a list.
pub(super) fn encoded_part(message: &Message, release: Release, name: &str) -> Option<Vec<u8>> {
    fn find(parts: &[Part], name: &str) -> Option<Range<usize>> {
        parts.iter().find_map(|part| match &part.content {
            _ if part.name == Some(name) => Some(part.at..part.at + part.bytes),
            Content::Record(parts) | Content::List(parts) => find(parts, name),
            Content::Value(_) | Content::Filler(_) | Content::Unreadable => None,
        })
    }
    let body = message.to_bytes(release);
    let mut reader = Reader::traced(release, &body, 0);
    <Message as Registry>::decode_from(message.msg_type(), &mut reader).ok()?;
    Some(body[find(&reader.into_parts(), name)?].to_vec())
}

/// The fields that a message sets to other than their defaults.
pub(crate) fn set_in(message: &Message, release: Release) -> Vec<&'static str> {
    let unset = Message::registered(message.msg_type(), release).map(|kind| kind.default());
    let editors = Editor::new(message, release).zip(unset.and_then(|it| Editor::new(&it, release)));
    let Some((given, unset)) = editors else { return Vec::new() };
    let is_set = |field: &&Field| unset.field(field.name).is_none_or(|it| it.value != field.value);
    given.fields.iter().filter(is_set).map(|field| field.name).collect()
}
