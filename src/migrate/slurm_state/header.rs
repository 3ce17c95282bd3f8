//! File headers, the loop over a file's records, and `clustername`.

use flurm_wire::{DecodeError, Reader, Release, UnixTime, Wire, Writer};

use super::{Cause, StateError, file};

/// The string that starts the files that slurmctld's own modules write.
const SIGNATURE: &str = "PROTOCOL_VERSION";

/// The start of a state file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The release of the slurmctld that wrote the file.
    pub release: Release,
    /// When it was written.
    pub saved: UnixTime,
}

impl Default for Header {
    fn default() -> Self {
        Self { release: Release::NEWEST, saved: UnixTime::default() }
    }
}

impl Header {
    /// Begins a file that starts with [`SIGNATURE`].
    pub(super) fn begin_file(self) -> Writer {
        let mut w = Writer::new(self.release);
        SIGNATURE.to_owned().encode(&mut w);
        w.u16(self.release.version());
        self.saved.encode(&mut w);
        w
    }
}

/// A state file whose header has been read.
pub(super) struct StateFile<'a> {
    name: &'static str,
    reader: Reader<'a>,
    pub(super) header: Header,
}

impl<'a> StateFile<'a> {
    /// Opens a file that starts with [`SIGNATURE`].
    pub(super) fn with_signature(name: &'static str, bytes: &'a [u8]) -> Result<Self, StateError> {
        let mut r = Reader::new(Release::OLDEST, bytes);
        let start = r.invalid("not a slurmctld state file");
        match String::decode(&mut r) {
            Ok(signature) if signature == SIGNATURE => Self::open(name, bytes, r),
            _ => Err(StateError::malformed(name, None, start)),
        }
    }

    /// Opens a file that starts with the protocol version, as the association manager's do.
    pub(super) fn without_signature(
        name: &'static str,
        bytes: &'a [u8],
    ) -> Result<Self, StateError> {
        Self::open(name, bytes, Reader::new(Release::OLDEST, bytes))
    }

    fn open(name: &'static str, bytes: &'a [u8], mut r: Reader<'a>) -> Result<Self, StateError> {
        let version = r.u16().map_err(|error| StateError::malformed(name, None, error))?;
        let Some(release) = Release::from_version(version) else {
            let cause = Cause::UnsupportedVersion(version);
            return Err(StateError { file: name.to_owned(), release: None, record: None, cause });
        };
        let mut reader = Reader::new(release, bytes);
        reader.stand_before(r.ahead());
        let saved = UnixTime::decode(&mut reader)
            .map_err(|error| StateError::malformed(name, Some(release), error))?;
        Ok(Self { name, reader, header: Header { release, saved } })
    }

    /// Decodes the next value.
    pub(super) fn read<T>(
        &mut self,
        decode: impl FnOnce(&mut Reader<'a>) -> Result<T, DecodeError>,
    ) -> Result<T, StateError> {
        decode(&mut self.reader)
            .map_err(|error| StateError::malformed(self.name, Some(self.header.release), error))
    }

    /// Decodes records up to the end of the file. For an error, `label` names the partly filled
    /// record, if enough of it has been read.
    pub(super) fn records<T: Default>(
        mut self,
        fill: impl Fn(&mut T, &mut Reader<'a>) -> Result<(), DecodeError>,
        label: impl Fn(&T) -> Option<String>,
    ) -> Result<Vec<T>, StateError> {
        let mut records = Vec::new();
        while self.reader.left() > 0 {
            let mut record = T::default();
            if let Err(error) = self.read(|r| fill(&mut record, r)) {
                let position = || format!("record {}", records.len() + 1);
                return Err(error.in_record(label(&record).unwrap_or_else(position)));
            }
            records.push(record);
        }
        Ok(records)
    }
}

/// The contents of `clustername`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterName {
    /// `ClusterName`.
    pub name: String,
    /// The cluster's ID, which is part of every SLUID. Absent before 24.11.
    pub id: Option<u16>,
}

/// Reads `clustername`, which holds `NAME` or `NAME|ID`.
pub fn read_cluster_name(bytes: &[u8]) -> Result<ClusterName, StateError> {
    let parse = || {
        let text = str::from_utf8(bytes).ok()?.trim_end();
        let (name, id) = match text.split_once('|') {
            Some((name, id)) => (name, Some(id.parse().ok()?)),
            None => (text, None),
        };
        let is_name = !name.is_empty() && !name.contains(char::is_control);
        is_name.then(|| ClusterName { name: name.to_owned(), id })
    };
    parse().ok_or_else(|| {
        let error = Reader::new(Release::OLDEST, bytes).invalid("expected NAME or NAME|ID");
        StateError::malformed(file::CLUSTER_NAME, None, error)
    })
}
