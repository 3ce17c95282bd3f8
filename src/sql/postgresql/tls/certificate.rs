//! The parts of an X.509 certificate (RFC 5280, section 4.1) that webpki does not offer.

use std::net::IpAddr;
use std::time::Duration;

use der::asn1::{Any, AnyRef, GeneralizedTime, UtcTime};
use der::{Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};

const VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };
/// The encoded integer that stands for version 3.
const VERSION_3: &[u8] = &[2, 1, 2];
// Object identifiers 2.5.4.3, 2.5.29.17 and 2.5.29.19.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
// Positions in `Certificate::fields`.
const ISSUER: usize = 2;
const VALIDITY: usize = 3;
const SUBJECT: usize = 4;
const PUBLIC_KEY: usize = 5;

/// A name of a certificate's subject.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Name {
    Dns(String),
    Ip(IpAddr),
}

pub(super) struct Certificate<'a> {
    /// The signed part, the signature's algorithm and the signature.
    parts: [AnyRef<'a>; 3],
    /// The signed part from the serial number to the public key.
    fields: [AnyRef<'a>; 6],
    /// The items of each extension: its identifier first, and its value last.
    extensions: Vec<Vec<AnyRef<'a>>>,
}

/// Decodes consecutive values.
fn items(bytes: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let (mut reader, mut found) = (SliceReader::new(bytes)?, Vec::new());
    while !reader.is_finished() {
        found.push(reader.decode()?);
    }
    Ok(found)
}

/// Decodes the items of an encoded sequence.
fn sequence(bytes: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    items(AnyRef::from_der(bytes)?.value())
}

fn leading<'a, const N: usize>(items: &[AnyRef<'a>]) -> der::Result<[AnyRef<'a>; N]> {
    items.first_chunk().copied().ok_or_else(|| Tag::Sequence.length_error().into())
}

fn text(value: AnyRef<'_>) -> String {
    String::from_utf8_lossy(value.value()).into_owned()
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> der::Result<Self> {
        let parts: [_; 3] = leading(&sequence(der)?)?;
        let mut fields = items(parts[0].value())?;
        fields.retain(|field| field.tag() != VERSION);
        let extensions = fields.iter().find(|field| field.tag() == EXTENSIONS);
        let extensions = extensions.map_or(Ok(Vec::new()), |field| sequence(field.value()))?;
        let extensions = extensions.into_iter().map(|extension| items(extension.value()));
        Ok(Self {
            parts,
            fields: leading(&fields)?,
            extensions: extensions.collect::<Result<_, _>>()?,
        })
    }

    /// The bytes that the issuer has signed.
    pub(super) fn signed(&self) -> der::Result<Vec<u8>> {
        self.parts[0].to_der()
    }

    /// The encoded `SubjectPublicKeyInfo`.
    pub(super) fn public_key(&self) -> der::Result<Vec<u8>> {
        self.fields[PUBLIC_KEY].to_der()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.fields[ISSUER] == self.fields[SUBJECT]
    }

    /// Whether its basic constraints say that it is not an authority.
    pub(super) fn is_end_entity(&self) -> der::Result<bool> {
        let is_true = |item: &AnyRef<'_>| item.decode_as() == Ok(true);
        Ok(self.extension(BASIC_CONSTRAINTS)?.is_some_and(|items| !items.iter().any(is_true)))
    }

    /// Whether it is valid at a time since the Unix epoch.
    pub(super) fn is_valid_at(&self, now: Duration) -> der::Result<bool> {
        let time = |time: AnyRef<'_>| match time.tag() {
            Tag::UtcTime => time.decode_as().map(|time: UtcTime| time.to_unix_duration()),
            _ => time.decode_as().map(|time: GeneralizedTime| time.to_unix_duration()),
        };
        let [start, end] = leading(&items(self.fields[VALIDITY].value())?)?;
        Ok((time(start)?..=time(end)?).contains(&now))
    }

    /// The subject's first common name.
    pub(super) fn common_name(&self) -> der::Result<Option<String>> {
        for set in items(self.fields[SUBJECT].value())? {
            for attribute in items(set.value())? {
                let [id, value] = leading(&items(attribute.value())?)?;
                if id.value() == COMMON_NAME {
                    return Ok(Some(text(value)));
                }
            }
        }
        Ok(None)
    }

    pub(super) fn alternative_names(&self) -> der::Result<Vec<Name>> {
        let name = |name: AnyRef<'_>| match name.tag() {
            DNS_NAME => Some(Name::Dns(text(name))),
            IP_ADDRESS => (<[u8; 4]>::try_from(name.value()).map(IpAddr::from))
                .or_else(|_| <[u8; 16]>::try_from(name.value()).map(IpAddr::from))
                .ok()
                .map(Name::Ip),
            _ => None,
        };
        Ok(self.extension(ALTERNATIVE_NAMES)?.into_iter().flatten().filter_map(name).collect())
    }

    /// Encodes it as the end entity that webpki expects: version 3, and no basic constraints.
    /// `host` becomes an alternative name, so that the issuers' name constraints apply to it even
    /// if it matched the common name. The signature stays that of [`Self::signed`].
    pub(super) fn as_end_entity(&self, host: Option<&Name>) -> der::Result<Vec<u8>> {
        let mut names = self.extension(ALTERNATIVE_NAMES)?.unwrap_or_default();
        let host = match host {
            Some(Name::Dns(name)) => Some(Any::new(DNS_NAME, name.as_bytes())?),
            Some(Name::Ip(IpAddr::V4(address))) => Some(Any::new(IP_ADDRESS, address.octets())?),
            Some(Name::Ip(IpAddr::V6(address))) => Some(Any::new(IP_ADDRESS, address.octets())?),
            None => None,
        };
        names.extend(host.as_ref().map(Any::to_ref));
        let (has_names, names) = (!names.is_empty(), names.to_der()?);
        let mut extensions = self.extensions.clone();
        extensions.retain(|it| !has_id(it, BASIC_CONSTRAINTS) && !has_id(it, ALTERNATIVE_NAMES));
        if has_names {
            let id = AnyRef::new(Tag::ObjectIdentifier, ALTERNATIVE_NAMES)?;
            extensions.push(vec![id, AnyRef::new(Tag::OctetString, &names)?]);
        }
        let encoded = extensions.to_der()?;
        let mut fields = vec![AnyRef::new(VERSION, VERSION_3)?];
        fields.extend(self.fields);
        if !extensions.is_empty() {
            fields.push(AnyRef::new(EXTENSIONS, &encoded)?);
        }
        vec![AnyRef::from_der(&fields.to_der()?)?, self.parts[1], self.parts[2]].to_der()
    }

    /// The items of an extension whose value is a sequence.
    fn extension(&self, id: &[u8]) -> der::Result<Option<Vec<AnyRef<'a>>>> {
        let value = self.extensions.iter().find(|it| has_id(it, id)).and_then(|it| it.last());
        value.map(|value| sequence(value.value())).transpose()
    }
}

fn has_id(extension: &[AnyRef<'_>], id: &[u8]) -> bool {
    extension.first().is_some_and(|first| first.value() == id)
}
