//! A machine's disk: the page cache that processes see, and the durable state.
//!
//! `sync` makes a file's content durable, and `sync_dir` a directory's entries. Killing a process
//! loses nothing. A power loss keeps a random subset of the unsynced directory entries, 512-byte
//! sectors and length changes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use flurm_base::Rng;
use flurm_rt::{Entry, OpenMode};
use flurm_store::Memory;

use super::process::ProcKey;
use super::{MICRO, Nanos};

/// Size of an atomic write.
pub const SECTOR: usize = 512;

/// Disk parameters.
#[derive(Clone, Debug)]
pub struct Knobs {
    /// Shortest sync; durations are log-uniform.
    pub sync_min: Nanos,
    /// Longest sync.
    pub sync_max: Nanos,
    /// Probability that an unsynced sector or directory entry survives a power loss.
    pub survive: f64,
}

impl Default for Knobs {
    fn default() -> Self {
        Self { sync_min: 100 * MICRO, sync_max: 4_000 * MICRO, survive: 0.5 }
    }
}

/// A file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inode(u64);

/// File content, shared copy-on-write between machines.
#[derive(Clone, Debug, Default)]
struct Content {
    cache: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    dirty: BTreeSet<usize>,
    len_dirty: bool,
    /// A failed sync marked unwritten sectors as clean.
    forgotten: bool,
}

#[derive(Clone, Debug, Default)]
struct Directory {
    cache: BTreeMap<String, Inode>,
    durable: BTreeMap<String, Inode>,
}

#[derive(Clone, Debug)]
enum Body {
    File(Content),
    Directory(Directory),
}

#[derive(Clone, Debug)]
struct Item {
    body: Body,
    owner: (u32, u32),
}

/// A disk.
#[derive(Clone, Debug)]
pub struct Disk {
    items: BTreeMap<Inode, Item>,
    root: Inode,
    next: u64,
    /// Capacity in bytes; exceeding it gives `ENOSPC`.
    pub capacity: u64,
    used: u64,
    /// The last process to lock each directory, and whether it still has the lock.
    locks: BTreeMap<Inode, (ProcKey, Weak<()>)>,
    databases: BTreeMap<PathBuf, Memory>,
    /// How often it was emptied.
    pub(crate) wipes: u32,
    /// How many bits were flipped.
    pub(crate) damages: u32,
}

impl Default for Disk {
    fn default() -> Self {
        let root = Inode(0);
        let item = Item { body: Body::Directory(Directory::default()), owner: (0, 0) };
        let items = BTreeMap::from([(root, item)]);
        let (locks, databases) = Default::default();
        Self {
            items,
            root,
            next: 1,
            capacity: u64::MAX,
            used: 0,
            locks,
            databases,
            wipes: 0,
            damages: 0,
        }
    }
}

fn no_space() -> io::Error {
    io::Error::from(io::ErrorKind::StorageFull)
}

fn missing(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{}: no such file", path.display()))
}

fn steps(path: &Path) -> io::Result<Vec<&str>> {
    let mut steps = Vec::with_capacity(8);
    for name in path.to_str().ok_or(io::ErrorKind::InvalidInput)?.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(steps.pop()),
            name => steps.push(name),
        }
    }
    Ok(steps)
}

impl Disk {
    /// All files as processes see them, with their paths, in order.
    pub fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut files = Vec::new();
        let mut dirs = vec![(PathBuf::from("/"), self.root)];
        while let Some((path, inode)) = dirs.pop() {
            match &self.items[&inode].body {
                Body::File(content) => files.push((path, content.cache.to_vec())),
                Body::Directory(dir) => {
                    dirs.extend(dir.cache.iter().map(|(name, at)| (path.join(name), *at)));
                }
            }
        }
        files.sort();
        files
    }

    fn find(&self, path: &Path) -> io::Result<Inode> {
        let mut at = self.root;
        for name in steps(path)? {
            let Body::Directory(dir) = &self.items[&at].body else {
                return Err(io::ErrorKind::NotADirectory.into());
            };
            at = *dir.cache.get(name).ok_or_else(|| missing(path))?;
        }
        Ok(at)
    }

    fn parent_of<'p>(&self, path: &'p Path) -> io::Result<(Inode, &'p str)> {
        let mut names = steps(path)?;
        let name = names.pop().ok_or(io::ErrorKind::InvalidInput)?;
        let mut at = self.root;
        for step in names {
            let Body::Directory(dir) = &self.items[&at].body else {
                return Err(io::ErrorKind::NotADirectory.into());
            };
            at = *dir.cache.get(step).ok_or_else(|| missing(path))?;
        }
        Ok((at, name))
    }

    fn folder(&mut self, inode: Inode) -> io::Result<&mut Directory> {
        match self.items.get_mut(&inode).map(|item| &mut item.body) {
            Some(Body::Directory(dir)) => Ok(dir),
            Some(Body::File(_)) => Err(io::ErrorKind::NotADirectory.into()),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    fn content(&mut self, inode: Inode) -> io::Result<&mut Content> {
        match self.items.get_mut(&inode).map(|item| &mut item.body) {
            Some(Body::File(content)) => Ok(content),
            Some(Body::Directory(_)) => Err(io::ErrorKind::IsADirectory.into()),
            None => Err(io::Error::from_raw_os_error(5)),
        }
    }

    fn add(&mut self, body: Body, owner: (u32, u32)) -> Inode {
        let inode = Inode(self.next);
        self.next += 1;
        self.items.insert(inode, Item { body, owner });
        inode
    }

    /// Opens a file.
    pub fn open(&mut self, path: &Path, mode: OpenMode) -> io::Result<Inode> {
        let (parent, name) = self.parent_of(path)?;
        let existing = self.folder(parent)?.cache.get(name).copied();
        match (existing, mode) {
            (Some(_), OpenMode::CreateNew) => Err(io::ErrorKind::AlreadyExists.into()),
            (Some(inode), _) => self.content(inode).map(|_| inode),
            (None, OpenMode::Read | OpenMode::Update) => Err(missing(path)),
            (None, OpenMode::Create | OpenMode::CreateNew) => {
                let inode = self.add(Body::File(Content::default()), (0, 0));
                self.folder(parent)?.cache.insert(name.to_owned(), inode);
                Ok(inode)
            }
        }
    }

    /// Whether a file or directory exists.
    pub fn exists(&self, path: &Path) -> bool {
        self.find(path).is_ok()
    }

    /// Reads up to `len` bytes.
    pub fn read_at(&mut self, inode: Inode, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let content = self.content(inode)?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(content.cache.len());
        let end = start.saturating_add(len).min(content.cache.len());
        Ok(content.cache[start..end].to_vec())
    }

    /// Writes into the page cache.
    pub fn write_at(&mut self, inode: Inode, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let start = usize::try_from(offset).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let end = start.checked_add(bytes.len()).ok_or(io::ErrorKind::FileTooLarge)?;
        let old = self.content(inode)?.cache.len();
        if end > old {
            self.resize(inode, end)?;
        }
        let content = self.content(inode)?;
        Arc::make_mut(&mut content.cache)[start..end].copy_from_slice(bytes);
        if !bytes.is_empty() {
            content.dirty.extend(start / SECTOR..=(end - 1) / SECTOR);
        }
        Ok(())
    }

    /// Truncates or extends a file.
    pub fn set_len(&mut self, inode: Inode, len: u64) -> io::Result<()> {
        self.resize(inode, usize::try_from(len).map_err(|_| io::ErrorKind::FileTooLarge)?)
    }

    fn resize(&mut self, inode: Inode, len: usize) -> io::Result<()> {
        let old = self.content(inode)?.cache.len();
        let grown = (len as u64).saturating_sub(old as u64);
        if grown > self.available() {
            return Err(no_space());
        }
        self.used = (self.used + grown).saturating_sub((old as u64).saturating_sub(len as u64));
        let content = self.content(inode)?;
        Arc::make_mut(&mut content.cache).resize(len, 0);
        content.len_dirty = true;
        let (low, high) = (len.min(old), len.max(old));
        content.dirty.extend(low / SECTOR..high.div_ceil(SECTOR));
        Ok(())
    }

    /// Length of a file.
    pub fn len(&mut self, inode: Inode) -> io::Result<u64> {
        Ok(self.content(inode)?.cache.len() as u64)
    }

    /// Makes a file's content durable.
    pub fn sync(&mut self, inode: Inode) -> io::Result<()> {
        let Content { cache, durable, dirty, len_dirty, .. } = self.content(inode)?;
        if !*len_dirty && dirty.is_empty() {
            return Ok(());
        }
        let durable = Arc::make_mut(durable);
        durable.resize(cache.len(), 0);
        for sector in std::mem::take(dirty) {
            let start = sector * SECTOR;
            let end = (start + SECTOR).min(cache.len());
            if start < end {
                durable[start..end].copy_from_slice(&cache[start..end]);
            }
        }
        *len_dirty = false;
        assert!(durable.len() == cache.len(), "after a sync the disk holds what the cache holds");
        Ok(())
    }

    /// Fails a sync as Linux does: the changes stay visible and are marked clean, but are not
    /// durable.
    pub fn fail_sync(&mut self, inode: Inode) -> io::Result<()> {
        let content = self.content(inode)?;
        let len = content.cache.len();
        Arc::make_mut(&mut content.durable).resize(len, 0);
        content.len_dirty = false;
        content.forgotten |= !content.dirty.is_empty();
        content.dirty.clear();
        Ok(())
    }

    /// Makes a directory's entries durable.
    pub fn sync_dir(&mut self, path: &Path) -> io::Result<()> {
        let inode = self.find(path)?;
        let dir = self.folder(inode)?;
        dir.durable = dir.cache.clone();
        Ok(())
    }

    /// Renames, replacing the target.
    pub fn rename(&mut self, source: &Path, target: &Path) -> io::Result<()> {
        if let Some(tables) = self.databases.remove(source) {
            self.databases.insert(target.to_owned(), tables);
            return Ok(());
        }
        let (from, from_name) = self.parent_of(source)?;
        let (to, to_name) = self.parent_of(target)?;
        let inode = *self.folder(from)?.cache.get(from_name).ok_or_else(|| missing(source))?;
        self.folder(to)?;
        self.folder(from)?.cache.remove(from_name);
        if self.folder(to)?.cache.insert(to_name.to_owned(), inode).is_some() {
            self.recount();
        }
        Ok(())
    }

    /// Removes a file.
    pub fn remove(&mut self, path: &Path) -> io::Result<()> {
        if self.databases.remove(path).is_some() {
            return Ok(());
        }
        let (parent, name) = self.parent_of(path)?;
        let inode = *self.folder(parent)?.cache.get(name).ok_or_else(|| missing(path))?;
        let len = self.len(inode)?;
        self.folder(parent)?.cache.remove(name);
        self.used = self.used.saturating_sub(len);
        Ok(())
    }

    /// Removes a directory recursively.
    pub fn remove_tree(&mut self, path: &Path) -> io::Result<()> {
        let (parent, name) = self.parent_of(path)?;
        let inode = *self.folder(parent)?.cache.get(name).ok_or_else(|| missing(path))?;
        self.folder(inode)?;
        self.folder(parent)?.cache.remove(name);
        self.recount();
        Ok(())
    }

    /// The free bytes.
    pub(crate) fn available(&self) -> u64 {
        self.capacity.saturating_sub(self.used)
    }

    /// Frees the space of files without a name, if the capacity is finite.
    fn recount(&mut self) {
        if self.capacity < u64::MAX {
            self.used = self.bytes_below(self.root);
        }
    }

    fn bytes_below(&self, inode: Inode) -> u64 {
        match &self.items[&inode].body {
            Body::File(content) => content.cache.len() as u64,
            Body::Directory(dir) => dir.cache.values().map(|it| self.bytes_below(*it)).sum(),
        }
    }

    /// Creates a directory and its parents.
    pub fn create_folder(&mut self, path: &Path) -> io::Result<()> {
        let mut at = self.root;
        for name in steps(path)? {
            at = match self.folder(at)?.cache.get(name).copied() {
                Some(next) => {
                    self.folder(next)?;
                    next
                }
                None => {
                    let made = self.add(Body::Directory(Directory::default()), (0, 0));
                    self.folder(at)?.cache.insert(name.to_owned(), made);
                    made
                }
            };
        }
        Ok(())
    }

    /// Locks a directory until the returned value is dropped or `by` is no longer alive.
    pub fn lock(
        &mut self,
        path: &Path,
        by: ProcKey,
        is_alive: impl Fn(ProcKey) -> bool,
    ) -> io::Result<Arc<()>> {
        let inode = self.find(path)?;
        let holds =
            |(holder, held): &(ProcKey, Weak<()>)| held.strong_count() > 0 && is_alive(*holder);
        if self.locks.get(&inode).is_some_and(holds) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let held = Arc::new(());
        self.locks.insert(inode, (by, Arc::downgrade(&held)));
        Ok(held)
    }

    /// Lists a directory.
    pub fn list(&mut self, path: &Path) -> io::Result<Vec<Entry>> {
        let inode = self.find(path)?;
        let names = self.folder(inode)?.cache.clone();
        let describe = |(name, inode): (String, Inode)| match &self.items[&inode].body {
            Body::File(content) => Entry { name, folder: false, len: content.cache.len() as u64 },
            Body::Directory(_) => Entry { name, folder: true, len: 0 },
        };
        Ok(names.into_iter().map(describe).collect())
    }

    /// Changes the owner of a file or directory.
    pub fn set_owner(&mut self, path: &Path, uid: u32, gid: u32) -> io::Result<()> {
        let inode = self.find(path)?;
        let item = self.items.get_mut(&inode).ok_or_else(|| missing(path))?;
        item.owner = (uid, gid);
        Ok(())
    }

    /// Writes a file and its parent directories instantly and durably, for setup.
    pub fn install(&mut self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.install_shared(path, &Arc::new(bytes.to_vec()))
    }

    /// Like [`Self::install`], sharing the content with other machines.
    pub fn install_shared(&mut self, path: &Path, bytes: &Arc<Vec<u8>>) -> io::Result<()> {
        if let Some(dir) = path.parent() {
            self.create_folder(dir)?;
        }
        let inode = self.open(path, OpenMode::Create)?;
        self.set_len(inode, 0)?;
        if self.used.saturating_add(bytes.len() as u64) > self.capacity {
            return Err(no_space());
        }
        self.used += bytes.len() as u64;
        let (cache, durable) = (Arc::clone(bytes), Arc::clone(bytes));
        *self.content(inode)? = Content { cache, durable, ..Content::default() };
        self.sync_all_names();
        Ok(())
    }

    /// Creates a directory durably.
    pub fn install_folder(&mut self, path: &Path) -> io::Result<()> {
        self.create_folder(path)?;
        self.sync_all_names();
        Ok(())
    }

    fn sync_all_names(&mut self) {
        for item in self.items.values_mut() {
            if let Body::Directory(dir) = &mut item.body {
                dir.durable.clone_from(&dir.cache);
            }
        }
    }

    /// Reads a whole file, bypassing fault injection.
    pub fn peek(&mut self, path: &Path) -> io::Result<Vec<u8>> {
        let inode = self.find(path)?;
        Ok(self.content(inode)?.cache.to_vec())
    }

    /// Simulates a power loss: each unsynced sector and directory entry survives with probability
    /// `survive`.
    pub fn lose_power(&mut self, survive: f64, rng: &mut Rng) {
        for item in self.items.values_mut() {
            match &mut item.body {
                Body::File(content) => tear_content(content, survive, rng),
                Body::Directory(dir) => tear_names(dir, survive, rng),
            }
        }
        self.drop_unreachable();
    }

    /// The committed tables of a database, which is created if it is missing.
    pub(super) fn database(&mut self, path: &Path) -> &mut Memory {
        self.databases.entry(path.to_owned()).or_default()
    }

    /// Makes the queries of every database fail.
    pub(crate) fn damage_databases(&mut self) {
        self.databases.values_mut().for_each(super::database::damage);
    }

    /// The size of all files and databases.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.used + self.databases.values().map(|tables| tables.bytes() as u64).sum::<u64>()
    }

    /// Durably deletes a top-level directory and its contents.
    pub fn wipe_below(&mut self, dir: &Path) {
        self.wipes += 1;
        self.databases.retain(|path, _| !path.starts_with(dir));
        let root = self.root;
        for name in steps(dir).unwrap_or_default().into_iter().take(1) {
            if let Some(Body::Directory(top)) = self.items.get_mut(&root).map(|item| &mut item.body)
            {
                top.cache.remove(name);
                top.durable.remove(name);
            }
        }
        self.drop_unreachable();
    }

    /// Whether the content of all files whose names start with `prefix` is durable.
    pub fn is_durable(&self, prefix: &str) -> bool {
        let files = self.directories().flat_map(|dir| &dir.cache);
        let mut named = files.filter(|(name, _)| name.starts_with(prefix));
        named.all(|(_, inode)| match &self.items[inode].body {
            Body::File(content) => content.cache == content.durable,
            Body::Directory(_) => true,
        })
    }

    /// Whether a power loss would leave the selected files as they are, with their names.
    pub(crate) fn is_synced(&self, is_selected: impl Fn(&str) -> bool) -> bool {
        self.directories().all(|dir| {
            dir.cache.iter().filter(|(name, _)| is_selected(name)).all(|(name, inode)| {
                let Body::File(it) = &self.items[inode].body else { return true };
                let is_written = !it.forgotten || it.cache == it.durable;
                dir.durable.get(name) == Some(inode)
                    && it.dirty.is_empty()
                    && !it.len_dirty
                    && is_written
            })
        })
    }

    /// The synced contents of the first file with this name in any directory.
    pub(crate) fn durable(&self, name: &str) -> Option<&[u8]> {
        match &self.items.get(self.directories().find_map(|dir| dir.durable.get(name))?)?.body {
            Body::File(content) => Some(&content.durable),
            Body::Directory(_) => None,
        }
    }

    fn directories(&self) -> impl Iterator<Item = &Directory> {
        self.items.values().filter_map(|item| match &item.body {
            Body::Directory(dir) => Some(dir),
            Body::File(_) => None,
        })
    }

    /// Flips a bit, selected by `draw`, in a durable file under `dir`. Returns false if there is
    /// no such file.
    pub fn rot(&mut self, dir: &Path, draw: u64) -> bool {
        let Ok(top) = self.find(dir) else { return false };
        let mut open = vec![top];
        let mut files = Vec::new();
        while let Some(inode) = open.pop() {
            match &self.items[&inode].body {
                Body::Directory(dir) => open.extend(dir.cache.values().rev()),
                Body::File(content) if content.durable.is_empty() => {}
                Body::File(_) => files.push(inode),
            }
        }
        if files.is_empty() {
            return false;
        }
        let inode = files[(draw % files.len() as u64) as usize];
        let Ok(content) = self.content(inode) else { return false };
        let bit = (draw / 64) % (content.durable.len() as u64 * 8);
        let (at, mask) = ((bit / 8) as usize, 1 << (bit % 8));
        Arc::make_mut(&mut content.durable)[at] ^= mask;
        if let Some(byte) = Arc::make_mut(&mut content.cache).get_mut(at) {
            *byte ^= mask;
        }
        self.damages += 1;
        true
    }

    fn drop_unreachable(&mut self) {
        let mut reached = BTreeSet::from([self.root]);
        let mut open = vec![self.root];
        while let Some(inode) = open.pop() {
            if let Body::Directory(dir) = &self.items[&inode].body {
                open.extend(dir.cache.values().filter(|child| reached.insert(**child)));
            }
        }
        self.items.retain(|inode, _| reached.contains(inode));
        let lens = self.items.values().map(|item| match &item.body {
            Body::File(content) => content.cache.len() as u64,
            Body::Directory(_) => 0,
        });
        self.used = lens.sum();
    }
}

fn tear_content(content: &mut Content, survive: f64, rng: &mut Rng) {
    if !content.len_dirty && content.dirty.is_empty() && !content.forgotten {
        return;
    }
    content.forgotten = false;
    let keeps_len = !content.len_dirty || rng.chance(survive);
    let len = if keeps_len { content.cache.len() } else { content.durable.len() };
    let mut after = content.durable.to_vec();
    after.resize(len, 0);
    for sector in std::mem::take(&mut content.dirty) {
        let start = sector * SECTOR;
        let end = (start + SECTOR).min(len).min(content.cache.len());
        if start < end && rng.chance(survive) {
            after[start..end].copy_from_slice(&content.cache[start..end]);
        }
    }
    content.durable = Arc::new(after);
    content.cache = Arc::clone(&content.durable);
    content.len_dirty = false;
}

fn tear_names(dir: &mut Directory, survive: f64, rng: &mut Rng) {
    if dir.cache == dir.durable {
        return;
    }
    let names: BTreeSet<&String> = dir.cache.keys().chain(dir.durable.keys()).collect();
    let mut after = BTreeMap::new();
    for name in names {
        let (cached, durable) = (dir.cache.get(name), dir.durable.get(name));
        let kept = if cached != durable && rng.chance(survive) { cached } else { durable };
        if let Some(inode) = kept {
            after.insert(name.clone(), *inode);
        }
    }
    dir.cache.clone_from(&after);
    dir.durable = after;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk_with(path: &str, synced: &[u8]) -> Disk {
        let mut disk = Disk::default();
        disk.install(Path::new(path), synced).unwrap();
        disk
    }

    #[test]
    fn an_unsynced_write_is_lost_or_torn_at_sectors_and_a_synced_one_never() {
        let mut outcomes = BTreeSet::new();
        for seed in 0..64 {
            let mut disk = disk_with("/a/log", &[1; 1024]);
            let inode = disk.open(Path::new("/a/log"), OpenMode::Update).unwrap();
            disk.write_at(inode, 0, &[2; 1024]).unwrap();
            disk.lose_power(0.5, &mut Rng::from_seed(seed));
            let bytes = disk.peek(Path::new("/a/log")).unwrap();
            assert!(bytes.chunks(SECTOR).all(|sector| sector.iter().all(|b| *b == sector[0])));
            outcomes.insert((bytes[0], bytes[512]));
        }
        assert_eq!(outcomes, BTreeSet::from([(1, 1), (1, 2), (2, 1), (2, 2)]));
        let mut disk = disk_with("/a/log", &[1; 1024]);
        let inode = disk.open(Path::new("/a/log"), OpenMode::Update).unwrap();
        disk.write_at(inode, 0, &[2; 1024]).unwrap();
        disk.sync(inode).unwrap();
        disk.lose_power(0.0, &mut Rng::from_seed(0));
        assert_eq!(disk.peek(Path::new("/a/log")).unwrap(), [2; 1024]);
    }

    #[test]
    fn later_sync_does_not_recover_a_failed_one() {
        let path = Path::new("/a/log");
        let mut disk = disk_with("/a/log", &[1; 1024]);
        let inode = disk.open(path, OpenMode::Update).unwrap();
        disk.write_at(inode, 0, &[2; 512]).unwrap();
        disk.fail_sync(inode).unwrap();
        disk.write_at(inode, 512, &[3; 512]).unwrap();
        disk.sync(inode).unwrap();
        assert_eq!(disk.peek(path).unwrap()[0], 2, "what was written is still seen");
        disk.lose_power(1.0, &mut Rng::from_seed(1));
        let bytes = disk.peek(path).unwrap();
        assert_eq!((bytes[0], bytes[512]), (1, 3));
    }

    #[test]
    fn bit_rot_and_directory_loss() {
        let mut disk = disk_with("/var/log", &[0; 64]);
        assert!(disk.rot(Path::new("/var"), 12_345));
        let ones: u32 =
            disk.peek(Path::new("/var/log")).unwrap().iter().map(|b| b.count_ones()).sum();
        assert_eq!(ones, 1);
        assert!(!disk.rot(Path::new("/etc"), 1));
        disk.wipe_below(Path::new("/var"));
        assert!(!disk.exists(Path::new("/var/log")));
    }

    #[test]
    fn new_entry_needs_a_directory_sync() {
        let path = Path::new("/a/new");
        for (sync_names, survives) in [(false, false), (true, true)] {
            let mut disk = disk_with("/a/old", b"x");
            let inode = disk.open(path, OpenMode::CreateNew).unwrap();
            disk.write_at(inode, 0, b"hello").unwrap();
            disk.sync(inode).unwrap();
            if sync_names {
                disk.sync_dir(Path::new("/a")).unwrap();
            }
            disk.lose_power(0.0, &mut Rng::from_seed(1));
            assert_eq!(disk.peek(path).is_ok(), survives);
        }
    }

    #[test]
    fn a_rename_is_atomic_for_its_target() {
        for seed in 0..64 {
            let mut disk = disk_with("/a/f", b"old");
            let tmp = Path::new("/a/f.tmp");
            let inode = disk.open(tmp, OpenMode::CreateNew).unwrap();
            disk.write_at(inode, 0, b"new").unwrap();
            disk.sync(inode).unwrap();
            disk.rename(tmp, Path::new("/a/f")).unwrap();
            disk.lose_power(0.5, &mut Rng::from_seed(seed));
            let bytes = disk.peek(Path::new("/a/f")).unwrap();
            assert!(bytes == b"old" || bytes == b"new", "seed {seed}: {bytes:?}");
        }
    }

    #[test]
    fn a_full_disk_refuses_and_a_removed_file_gives_its_room_back() {
        let mut disk = disk_with("/a/f", &[0; 600]);
        disk.capacity = 1_000;
        let inode = disk.open(Path::new("/a/g"), OpenMode::Create).unwrap();
        let error = disk.write_at(inode, 0, &[0; 600]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        disk.remove(Path::new("/a/f")).unwrap();
        disk.write_at(inode, 0, &[0; 600]).unwrap();
    }

    #[test]
    fn directories_list_in_order_and_remove_recursively() {
        let mut disk = disk_with("/s/job2/launch", b"22");
        disk.install(Path::new("/s/job1/launch"), b"1").unwrap();
        let names = |disk: &mut Disk, path: &str| -> Vec<String> {
            disk.list(Path::new(path)).unwrap().into_iter().map(|entry| entry.name).collect()
        };
        assert_eq!(names(&mut disk, "/s"), ["job1", "job2"]);
        disk.remove_tree(Path::new("/s/job1")).unwrap();
        assert_eq!(names(&mut disk, "/s"), ["job2"]);
        let gone = disk.remove_tree(Path::new("/s/job1")).unwrap_err();
        assert_eq!(gone.kind(), io::ErrorKind::NotFound);
    }
}
