//! The write-ahead log: numbered segments, written and synced one group of records at a time.
//!
//! Recovery returns everything that was synced, and possibly the one group in flight at the crash.
//! This module knows nothing of Raft's rules. After a failed write or sync the disk contents are
//! unknown, so all further operations fail.

mod index;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use flurm_rt::{File, Fs, OpenMode};

use self::index::{Index, Place};
use crate::codec;
use crate::storage::error::FormatError;
use crate::storage::reserve;
use crate::storage::segment::{self, Header, Record, SECTOR};
use crate::storage::stored::{StoredEntry, StoredLogId, StoredVote};
use crate::storage::watermark::{Position, Watermark};

const NAME_PREFIX: &str = "log-";
const NAME_DIGITS: usize = 16;

/// Source of unpredictable segment salts.
pub(crate) type Random = Box<dyn FnMut() -> u64 + Send>;

/// Location, owner and segment size of a log.
#[derive(Clone, Debug)]
pub(crate) struct LogConfig {
    /// An existing directory.
    pub(crate) folder: PathBuf,
    /// Name of the cluster.
    pub(crate) cluster: String,
    /// The member whose log it is.
    pub(crate) node: u64,
    /// Size above which a segment is rotated.
    pub(crate) segment_bytes: u64,
}

impl LogConfig {
    pub(crate) fn of(config: &crate::Config) -> Self {
        Self {
            folder: config.folder.clone(),
            cluster: config.cluster.clone(),
            node: config.id,
            segment_bytes: config.limits.segment_bytes,
        }
    }
}

/// Why a log could not be opened or used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// An I/O operation failed.
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
    /// The data on disk is corrupt.
    #[error(
        "the log is damaged: {0}; nothing was changed; restore this member from its peers by \
         emptying its data directory"
    )]
    Damaged(String),
    /// Written by another release, member or cluster.
    #[error("incompatible log: {0}")]
    Foreign(String),
}

/// State obtained by replaying a log's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    /// The entry before the first one kept.
    pub(crate) previous: Option<StoredLogId>,
    /// Entries kept.
    pub(crate) entries: Vec<StoredEntry>,
    /// The vote in force.
    pub(crate) vote: Option<StoredVote>,
    /// The newest committed entry recorded.
    pub(crate) committed: Option<StoredLogId>,
}

fn next_index(after: Option<StoredLogId>) -> u64 {
    after.map_or(0, |id| id.index + 1)
}

impl Contents {
    /// The last entry, in the log or just before it.
    pub(crate) fn last(&self) -> Option<StoredLogId> {
        self.entries.last().map(|entry| entry.id).or(self.previous)
    }

    fn apply(&mut self, record: Record) -> Result<(), FormatError> {
        match record {
            Record::Entry(entry) => {
                let expected = next_index(self.last());
                if entry.id.index != expected {
                    return Err(FormatError::Gap { found: entry.id.index, expected });
                }
                self.entries.push(entry);
            }
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Truncate(after) => self.truncate(after),
            Record::Reset(upto) => {
                self.entries.clear();
                self.previous = Some(upto);
            }
            Record::Committed(committed) => self.committed = committed,
        }
        Ok(())
    }

    fn truncate(&mut self, after: Option<StoredLogId>) {
        let keep = next_index(after);
        let first = next_index(self.previous);
        if first <= keep {
            let keep = usize::try_from(keep - first).unwrap_or(usize::MAX);
            self.entries.truncate(keep);
        } else {
            // The entries kept by the truncation were in segments removed since; what was
            // truncated was replaced by records that follow.
            self.entries.clear();
            self.previous = after;
        }
    }
}

/// Result of recovery.
#[derive(Debug)]
pub(crate) struct Recovered {
    /// The state of the log.
    pub(crate) contents: Contents,
    /// True when there was no log: a new member, or one that lost its disk.
    pub(crate) created: bool,
    /// Description of a torn write that was discarded, if any.
    pub(crate) cut: Option<String>,
}

struct Segment {
    sequence: u64,
    /// Index of the first entry this segment or a later one can hold.
    base: u64,
    salt: u64,
}

/// An open log.
pub(crate) struct Log<F: Fs> {
    config: LogConfig,
    random: Random,
    mark: Watermark<F>,
    segments: Vec<Segment>,
    index: Index,
    file: F::File,
    end: Position,
    salt: u64,
    /// State carried over into the next segment's header.
    last: Option<StoredLogId>,
    vote: Option<StoredVote>,
    committed: Option<StoredLogId>,
    failed: bool,
}

fn name(sequence: u64) -> String {
    format!("{NAME_PREFIX}{sequence:016x}")
}

fn sequence_of(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(NAME_PREFIX)?;
    if digits.len() == NAME_DIGITS { u64::from_str_radix(digits, 16).ok() } else { None }
}

/// True for the name of a file that belongs to a log.
pub(crate) fn is_log_file(name: &str) -> bool {
    name.starts_with(NAME_PREFIX)
}

/// Replays segments one after the other.
struct Replay {
    contents: Contents,
    segments: Vec<Segment>,
    index: Index,
    end: Position,
    salt: u64,
    last_group: Option<(u64, Vec<u8>)>,
    cut: Option<String>,
}

impl Replay {
    fn new() -> Self {
        Self {
            contents: Contents::default(),
            segments: Vec::new(),
            index: Index::default(),
            end: Position { sequence: 0, offset: 0, chain: 0 },
            salt: 0,
            last_group: None,
            cut: None,
        }
    }

    /// Replays the next segment.
    fn segment(
        &mut self,
        config: &LogConfig,
        sequence: u64,
        bytes: &[u8],
        marked: Position,
        is_last: bool,
    ) -> Result<(), LogError> {
        if let Some(before) = self.segments.last()
            && sequence != before.sequence + 1
        {
            let gone = name(before.sequence + 1);
            return Err(LogError::Damaged(format!("file {gone} is missing")));
        }
        self.header(config, sequence, bytes)?;
        match self.groups(bytes, marked)? {
            None => Ok(()),
            Some(text) if is_last => self.classify_tail(bytes, marked, text),
            Some(text) => self.damaged(sequence, self.end.offset, text),
        }
    }

    fn finish(self, marked: Position) -> Result<Self, LogError> {
        if (self.end.sequence, self.end.offset) < (marked.sequence, marked.offset) {
            let text = "the log ends before the sync watermark";
            return self.damaged(self.end.sequence, self.end.offset, text);
        }
        Ok(self)
    }

    fn damaged<T>(&self, sequence: u64, offset: u64, text: &str) -> Result<T, LogError> {
        flurm_base::sometimes!("a damaged log was noticed");
        let name = name(sequence);
        Err(LogError::Damaged(format!("file {name}, offset {offset}: {text}")))
    }

    fn header(&mut self, config: &LogConfig, sequence: u64, bytes: &[u8]) -> Result<(), LogError> {
        let (header, crc) = match segment::decode_header(bytes) {
            Ok(header) => header,
            Err(segment::Bad::Broken(text)) => return self.damaged(sequence, 0, text),
            Err(segment::Bad::Foreign(text)) => return Err(LogError::Foreign(text)),
        };
        if header.cluster != config.cluster || header.node != config.node {
            return Err(LogError::Foreign(format!(
                "written by member {} of cluster {:?}, expected member {} of cluster {:?}",
                header.node, header.cluster, config.node, config.cluster
            )));
        }
        if header.sequence != sequence {
            return self.damaged(sequence, 0, "the segment was renamed");
        }
        if self.segments.is_empty() {
            self.contents.previous = header.previous;
            self.contents.vote = header.vote;
            self.contents.committed = header.committed;
        } else {
            let same = header.chain == self.end.chain
                && header.previous == self.contents.last()
                && header.vote == self.contents.vote
                && header.committed == self.contents.committed;
            if !same {
                return self.damaged(sequence, 0, "the segment does not continue the one before");
            }
        }
        self.segments.push(Segment {
            sequence,
            base: next_index(header.previous),
            salt: header.salt,
        });
        self.end = Position { sequence, offset: SECTOR as u64, chain: crc };
        self.salt = header.salt;
        self.last_group = Some((0, bytes[..SECTOR].to_vec()));
        Ok(())
    }

    /// Replays a segment's groups. Returns the defect of the first invalid group, if any.
    fn groups(&mut self, bytes: &[u8], mark: Position) -> Result<Option<&'static str>, LogError> {
        let sequence = self.end.sequence;
        while self.end.offset < bytes.len() as u64 {
            self.check_mark(mark)?;
            let offset = self.end.offset;
            let group = match segment::find_group(bytes, self.salt, offset) {
                Ok(group) => group,
                Err(segment::Bad::Broken(text)) => return Ok(Some(text)),
                Err(segment::Bad::Foreign(text)) => return Err(LogError::Foreign(text)),
            };
            if group.chain != self.end.chain {
                return self.damaged(sequence, offset, "broken checksum chain");
            }
            let records = match group.records() {
                Ok(records) => records,
                Err(segment::Bad::Broken(text)) => return self.damaged(sequence, offset, text),
                Err(segment::Bad::Foreign(text)) => return Err(LogError::Foreign(text)),
            };
            let place = Place { sequence, bytes: offset..group.end };
            for record in records {
                self.index.note(&record, &place);
                if let Err(error) = self.contents.apply(record) {
                    return self.damaged(sequence, offset, &error.to_string());
                }
            }
            let start = usize::try_from(offset).expect("it is within the bytes read");
            let end = usize::try_from(group.end).unwrap_or(usize::MAX).min(bytes.len());
            self.last_group = Some((offset, bytes[start..end].to_vec()));
            self.end = Position { sequence, offset: group.end, chain: group.crc };
        }
        self.check_mark(mark)?;
        Ok(None)
    }

    fn check_mark(&self, mark: Position) -> Result<(), LogError> {
        let here = mark.sequence == self.end.sequence && mark.offset == self.end.offset;
        if here && mark.chain != self.end.chain {
            let text = "the log does not match the sync watermark";
            return self.damaged(self.end.sequence, self.end.offset, text);
        }
        Ok(())
    }

    /// Classifies an invalid tail of the last segment as a torn write or as corruption of synced
    /// data.
    fn classify_tail(
        &mut self,
        bytes: &[u8],
        mark: Position,
        text: &'static str,
    ) -> Result<(), LogError> {
        let Position { sequence, offset, .. } = self.end;
        if (sequence, offset) < (mark.sequence, mark.offset) {
            return self.damaged(sequence, offset, &format!("{text}, in data known to be synced"));
        }
        let mut later = offset + SECTOR as u64;
        while later < bytes.len() as u64 {
            if segment::find_group(bytes, self.salt, later).is_ok() {
                let text = format!("{text}, but a valid group follows at offset {later}");
                return self.damaged(sequence, offset, &text);
            }
            later += SECTOR as u64;
        }
        let name = name(sequence);
        let lost = bytes.len() as u64 - offset;
        self.cut = Some(format!(
            "file {name}: discarded a torn write of {lost} bytes at offset {offset} ({text})"
        ));
        Ok(())
    }
}

impl<F: Fs> Log<F> {
    /// Opens the log in the configured directory, creating it if necessary.
    pub(crate) async fn open(
        fs: &F,
        config: LogConfig,
        random: Random,
    ) -> Result<(Self, Recovered), LogError> {
        let mut sequences: Vec<u64> = fs
            .list(&config.folder)
            .await?
            .iter()
            .filter_map(|entry| sequence_of(&entry.name))
            .collect();
        sequences.sort_unstable();
        let mark = Watermark::open(fs, &config.folder).await?;
        let start = Position { sequence: 0, offset: 0, chain: 0 };
        let marked = mark.as_ref().map_or(start, Watermark::position);
        let removed = drop_unfinished_segment(fs, &config, &mut sequences, marked).await?;
        if sequences.is_empty() {
            if 0 < marked.sequence {
                return Err(LogError::Damaged("all segments are missing".to_owned()));
            }
            return Self::create(fs, config, random).await;
        }
        let Some(mark) = mark else {
            return Err(LogError::Damaged("the file log-mark is missing or corrupt".to_owned()));
        };
        let replay = replay(fs, &config, &sequences, marked).await?;
        let (log, mut recovered) = Self::resume(fs, config, random, mark, replay).await?;
        recovered.cut = recovered.cut.or(removed);
        Ok((log, recovered))
    }

    async fn create(
        fs: &F,
        config: LogConfig,
        mut random: Random,
    ) -> Result<(Self, Recovered), LogError> {
        let mark = Watermark::create(fs, &config.folder).await?;
        let salt = random();
        let header = Header {
            sequence: 1,
            salt,
            chain: 0,
            cluster: config.cluster.clone(),
            node: config.node,
            previous: None,
            vote: None,
            committed: None,
        };
        let (file, end) = create_segment(fs, &config.folder, &header).await?;
        let log = Self {
            config,
            random,
            mark,
            segments: vec![Segment { sequence: 1, base: 0, salt }],
            index: Index::default(),
            file,
            end,
            salt,
            last: None,
            vote: None,
            committed: None,
            failed: false,
        };
        let recovered = Recovered { contents: Contents::default(), created: true, cut: None };
        Ok((log, recovered))
    }

    /// Makes the recovered state durable before it is used. After a process crash it may exist only
    /// in the page cache. After a failed sync another sync is not enough, so the last group is
    /// rewritten.
    async fn resume(
        fs: &F,
        config: LogConfig,
        random: Random,
        mark: Watermark<F>,
        replay: Replay,
    ) -> Result<(Self, Recovered), LogError> {
        let path = config.folder.join(name(replay.end.sequence));
        let file = fs.open(&path, OpenMode::Update).await?;
        if replay.cut.is_some() {
            flurm_base::sometimes!("a torn tail of the log was cut");
            file.set_len(replay.end.offset).await?;
        }
        if let Some((offset, bytes)) = replay.last_group {
            file.write_at(offset, bytes).await?;
        }
        file.sync().await?;
        fs.sync_dir(&config.folder).await?;
        let contents = replay.contents;
        let log = Self {
            config,
            random,
            mark,
            segments: replay.segments,
            index: replay.index,
            file,
            end: replay.end,
            salt: replay.salt,
            last: contents.last(),
            vote: contents.vote,
            committed: contents.committed,
            failed: false,
        };
        Ok((log, Recovered { contents, created: false, cut: replay.cut }))
    }

    /// Writes `records` as one group. They are durable when this returns `Ok`.
    pub(crate) async fn write(&mut self, fs: &F, records: &[Record]) -> io::Result<()> {
        self.guard()?;
        self.failed = true;
        if self.config.segment_bytes < self.end.offset {
            self.roll(fs).await?;
        }
        let encoded: Vec<Vec<u8>> = records.iter().map(codec::encode).collect();
        let (Position { sequence, offset, chain }, salt) = (self.end, self.salt);
        let encode = || segment::encode_group(salt, offset, chain, &encoded);
        let (bytes, crc) = encode();
        let place = Place { sequence, bytes: offset..offset + bytes.len() as u64 };
        if flurm_base::planted::is("raft_never_syncs") {
            self.file.write_at(offset, bytes).await?;
        } else if flurm_base::planted::is("raft_ignores_failed_syncs") {
            self.file.write_at(offset, bytes).await?;
            drop(self.file.sync().await);
        } else {
            let (size, file, mut first) = (bytes.len() as u64, &self.file, Some(bytes));
            let write = || file.write_and_sync(offset, first.take().unwrap_or_else(|| encode().0));
            reserve::retry(fs, (&self.config.folder, size), write).await?;
        }
        self.end = Position { sequence, offset: place.bytes.end, chain: crc };
        for record in records {
            self.note(record);
            self.index.note(record, &place);
        }
        self.failed = false;
        Ok(())
    }

    /// Reads a prefix of `entries`, which must have been written, in about `bytes_max` bytes.
    /// Returns none if the first has been purged.
    pub(crate) async fn read(
        &mut self,
        fs: &F,
        entries: Range<u64>,
        bytes_max: u64,
    ) -> io::Result<Vec<StoredEntry>> {
        let Some(span) = self.index.find(entries, bytes_max) else { return Ok(Vec::new()) };
        let Place { sequence, bytes: Range { start, end } } = span.place;
        let segment = self.segments.iter().find(|segment| segment.sequence == sequence);
        let salt = segment.expect("the index names only existing segments").salt;
        let file = fs.open(&self.config.folder.join(name(sequence)), OpenMode::Read).await?;
        let len = usize::try_from(end - start).expect("groups are bounded");
        span.decode(&file.read_at(start, len).await?, salt).map_err(|bad| {
            let error = match bad {
                segment::Bad::Broken(text) => LogError::Damaged(format!(
                    "file {}, from offset {start}: {text}",
                    name(sequence)
                )),
                segment::Bad::Foreign(text) => LogError::Foreign(text),
            };
            io::Error::new(io::ErrorKind::InvalidData, error)
        })
    }

    fn note(&mut self, record: &Record) {
        match record {
            Record::Entry(entry) => {
                assert_eq!(entry.id.index, next_index(self.last), "the log has no holes");
                self.last = Some(entry.id);
            }
            Record::Vote(vote) => self.vote = Some(*vote),
            Record::Truncate(after) => self.last = *after,
            Record::Reset(upto) => self.last = Some(*upto),
            Record::Committed(committed) => self.committed = *committed,
        }
    }

    fn guard(&self) -> io::Result<()> {
        if self.failed {
            return Err(io::Error::other("an earlier write to the log failed or was abandoned"));
        }
        Ok(())
    }

    async fn roll(&mut self, fs: &F) -> io::Result<()> {
        let salt = (self.random)();
        let header = Header {
            sequence: self.end.sequence + 1,
            salt,
            chain: self.end.chain,
            cluster: self.config.cluster.clone(),
            node: self.config.node,
            previous: self.last,
            vote: self.vote,
            committed: self.committed,
        };
        let (file, end) = create_segment(fs, &self.config.folder, &header).await?;
        self.segments.push(Segment {
            sequence: end.sequence,
            base: next_index(header.previous),
            salt,
        });
        self.file = file;
        self.end = end;
        self.salt = salt;
        Ok(())
    }

    /// Starts a new segment, so that all before it can be removed.
    pub(crate) async fn start_segment(&mut self, fs: &F) -> io::Result<()> {
        self.guard()?;
        self.failed = true;
        self.roll(fs).await?;
        self.failed = false;
        Ok(())
    }

    /// Removes segments with no entry after `upto`, oldest first. Each removal is synced before the
    /// next, so a crash leaves no gap.
    pub(crate) async fn purge(&mut self, fs: &F, upto: StoredLogId) -> io::Result<()> {
        while self.purge_oldest(fs, upto).await? {}
        Ok(())
    }

    /// One step of [`Log::purge`]. Returns whether it removed a segment.
    pub(crate) async fn purge_oldest(&mut self, fs: &F, upto: StoredLogId) -> io::Result<bool> {
        self.guard()?;
        if self.segments.get(1).is_none_or(|next| upto.index + 1 < next.base) {
            return Ok(false);
        }
        self.failed = true;
        let sequence = self.segments.remove(0).sequence;
        self.index.remove_segment(sequence);
        fs.remove(&self.config.folder.join(name(sequence))).await?;
        fs.sync_dir(&self.config.folder).await?;
        self.failed = false;
        Ok(true)
    }

    /// Whether the watermark lags behind the synced end of the log.
    pub(crate) fn unmarked(&self) -> bool {
        !self.failed && self.mark.position() != self.end
    }

    /// Advances the watermark to the end of the log.
    pub(crate) async fn set_mark(&mut self) -> io::Result<()> {
        self.guard()?;
        self.failed = true;
        self.mark.set(self.end).await?;
        self.failed = false;
        Ok(())
    }

    /// Number of segments.
    #[cfg(test)]
    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }
}

async fn create_segment<F: Fs>(
    fs: &F,
    dir: &Path,
    header: &Header,
) -> io::Result<(F::File, Position)> {
    let (bytes, chain) = segment::encode_header(header);
    let path = dir.join(name(header.sequence));
    let file = reserve::retry(fs, (dir, 0), || fs.open(&path, OpenMode::CreateNew)).await?;
    reserve::retry(fs, (dir, 0), || file.write_at(0, bytes.clone())).await?;
    file.sync().await?;
    fs.sync_dir(dir).await?;
    Ok((file, Position { sequence: header.sequence, offset: SECTOR as u64, chain }))
}

/// Removes a last segment with an incomplete header and no groups, left by a crash during its
/// creation.
async fn drop_unfinished_segment<F: Fs>(
    fs: &F,
    config: &LogConfig,
    sequences: &mut Vec<u64>,
    marked: Position,
) -> Result<Option<String>, LogError> {
    let Some(last) = sequences.last().copied() else { return Ok(None) };
    if last <= marked.sequence {
        return Ok(None);
    }
    let path = config.folder.join(name(last));
    let file = fs.open(&path, OpenMode::Read).await?;
    if (SECTOR as u64) < file.len().await? {
        return Ok(None);
    }
    let bytes = file.read_at(0, SECTOR).await?;
    if !matches!(segment::decode_header(&bytes), Err(segment::Bad::Broken(_))) {
        return Ok(None);
    }
    drop(file);
    fs.remove(&path).await?;
    fs.sync_dir(&config.folder).await?;
    sequences.pop();
    Ok(Some(format!("file {}: removed incomplete segment", name(last))))
}

async fn replay<F: Fs>(
    fs: &F,
    config: &LogConfig,
    sequences: &[u64],
    marked: Position,
) -> Result<Replay, LogError> {
    let mut replay = Replay::new();
    for (at, sequence) in sequences.iter().copied().enumerate() {
        let max = usize::try_from(config.segment_bytes)
            .unwrap_or(usize::MAX)
            .saturating_add(segment::GROUP_BODY_MAX + 4 * SECTOR);
        let bytes = fs.read(&config.folder.join(name(sequence)), max).await?;
        replay.segment(config, sequence, &bytes, marked, at + 1 == sequences.len())?;
    }
    replay.finish(marked)
}

/// Returns the segments among `files`, in sequence order.
pub(crate) fn segments_of(files: &BTreeMap<String, Vec<u8>>) -> Vec<(u64, &[u8])> {
    // Names have a fixed width, so their order is that of the numbers.
    let files = files.iter().map(|(name, bytes)| (sequence_of(name), bytes.as_slice()));
    files.filter_map(|(sequence, bytes)| Some((sequence?, bytes))).collect()
}

/// Replays segments from memory. Also returns a description of any torn write that was ignored.
pub(crate) fn replay_bytes(
    config: &LogConfig,
    segments: &[(u64, &[u8])],
    marked: Position,
) -> Result<(Contents, Option<String>), LogError> {
    let mut segments = segments;
    let mut unfinished = None;
    if let [before @ .., (last, bytes)] = segments
        && marked.sequence < *last
        && bytes.len() <= SECTOR
        && matches!(segment::decode_header(bytes), Err(segment::Bad::Broken(_)))
    {
        unfinished = Some(format!("file {}: incomplete segment", name(*last)));
        segments = before;
    }
    let mut replay = Replay::new();
    for (at, (sequence, bytes)) in segments.iter().enumerate() {
        replay.segment(config, *sequence, bytes, marked, at + 1 == segments.len())?;
    }
    let replay = replay.finish(marked)?;
    Ok((replay.contents, replay.cut.or(unfinished)))
}
