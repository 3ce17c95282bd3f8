//! A test [`Env`] with real files. The sibling modules supply its runtime and network.
//!
//! File operations block the runtime, so they take no virtual time.
#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "tests use real files and panic on errors"
)]

use std::future::Future;
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use flurm_rt::{Access, AsyncRuntime, Entry, Env, Executor, File, Fs, Net, OpenMode};
use flurm_rt_tokio::{Processes, SystemClock, Users};
use rand::Rng;

/// One member's environment, on runtime `R` and network `N`.
pub(crate) struct TestEnv<R, N> {
    runtime: PhantomData<fn() -> R>,
    net: Arc<N>,
    pub(crate) fs: Arc<TestFs>,
    /// The runtime for [`Executor::Apply`]; `None` applies inline.
    pub(crate) apply: Option<tokio::runtime::Handle>,
}

impl<R, N> Clone for TestEnv<R, N> {
    fn clone(&self) -> Self {
        let (net, fs) = (Arc::clone(&self.net), Arc::clone(&self.fs));
        Self { runtime: PhantomData, net, fs, apply: self.apply.clone() }
    }
}

/// The disk; syncs are counted and can be made to fail.
#[derive(Clone, Default)]
pub(crate) struct TestFs {
    pub(crate) syncs: Arc<Syncs>,
}

/// Sync counter and fault injection.
#[derive(Default)]
pub(crate) struct Syncs {
    count: AtomicU64,
    pub(crate) fail: AtomicBool,
}

impl Syncs {
    fn sync(&self, file: &std::fs::File) -> io::Result<()> {
        self.count.fetch_add(1, Ordering::Relaxed);
        if self.fail.load(Ordering::Relaxed) {
            return Err(io::Error::other("the test made this sync fail"));
        }
        file.sync_data()
    }
}

impl<R, N> TestEnv<R, N> {
    pub(crate) fn new(net: Arc<N>) -> Self {
        Self { runtime: PhantomData, net, fs: Arc::default(), apply: None }
    }

    pub(crate) fn syncs(&self) -> u64 {
        self.fs.syncs.count.load(Ordering::Relaxed)
    }
}

impl<R: AsyncRuntime, N: Net> Env for TestEnv<R, N> {
    type Rt = R;
    type Net = N;
    type Fs = TestFs;
    type Clock = SystemClock;
    type Proc = Processes;
    type Ident = Users;

    fn net(&self) -> &N {
        &self.net
    }

    fn fs(&self) -> &TestFs {
        &self.fs
    }

    fn clock(&self) -> &SystemClock {
        &SystemClock
    }

    fn proc(&self) -> &Processes {
        unreachable!("replication starts no processes")
    }

    fn ident(&self) -> &Users {
        &Users
    }

    fn random(&self, bytes: &mut [u8]) {
        R::thread_rng().fill_bytes(bytes);
    }

    fn hostname(&self) -> String {
        "test".to_owned()
    }

    fn run_on<T: Send + 'static>(
        &self,
        executor: Executor,
        future: flurm_raft::Pending<'static, T>,
    ) -> flurm_raft::Pending<'static, T> {
        let Some(handle) = self.apply.as_ref().filter(|_| executor == Executor::Apply) else {
            return future;
        };
        let task = handle.spawn(future);
        Box::pin(async { task.await.expect("the task does not panic") })
    }
}

pub(crate) struct TestFile {
    file: std::fs::File,
    syncs: Arc<Syncs>,
}

impl Fs for TestFs {
    type File = TestFile;

    async fn open(&self, path: &Path, mode: OpenMode) -> io::Result<TestFile> {
        let mut options = std::fs::OpenOptions::new();
        options.read(true);
        match mode {
            OpenMode::Read => {}
            OpenMode::Update => {
                options.write(true);
            }
            OpenMode::Create => {
                options.write(true).create(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
        }
        let file = options.open(path)?;
        Ok(TestFile { file, syncs: Arc::clone(&self.syncs) })
    }

    async fn read(&self, path: &Path, max: usize) -> io::Result<Vec<u8>> {
        let bytes = std::fs::read(path)?;
        if max < bytes.len() { Err(io::Error::other("too long")) } else { Ok(bytes) }
    }

    async fn replace(&self, path: &Path, bytes: &[u8], _unix_mode: u32) -> io::Result<()> {
        let temporary = path.with_extension("tmp");
        std::fs::write(&temporary, bytes)?;
        self.syncs.sync(&std::fs::File::open(&temporary)?)?;
        std::fs::rename(&temporary, path)?;
        self.sync_dir(path.parent().unwrap()).await
    }

    async fn rename(&self, source: &Path, target: &Path) -> io::Result<()> {
        std::fs::rename(source, target)
    }

    async fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    async fn remove_tree(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_dir_all(path)
    }

    async fn create_folder(&self, path: &Path, _unix_mode: u32) -> io::Result<()> {
        std::fs::create_dir_all(path)
    }

    async fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let meta = entry.metadata()?;
            let name = entry.file_name().into_string().unwrap();
            entries.push(Entry { name, folder: meta.is_dir(), len: meta.len() });
        }
        entries.sort();
        Ok(entries)
    }

    async fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.syncs.sync(&std::fs::File::open(path)?)
    }

    async fn access(&self, path: &Path) -> io::Result<Access> {
        std::fs::metadata(path)?;
        Ok(Access { uid: 0, unix_mode: 0o600 })
    }

    async fn set_mode(&self, _path: &Path, _unix_mode: u32) -> io::Result<()> {
        Ok(())
    }

    async fn set_owner(&self, _path: &Path, _uid: u32, _gid: u32) -> io::Result<()> {
        Ok(())
    }
}

impl File for TestFile {
    async fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        let mut filled = 0;
        while filled < len {
            let got = self.file.read_at(&mut bytes[filled..], offset + filled as u64)?;
            if got == 0 {
                break;
            }
            filled += got;
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    async fn write_at(&self, offset: u64, bytes: Vec<u8>) -> io::Result<()> {
        self.file.write_all_at(&bytes, offset)
    }

    async fn len(&self) -> io::Result<u64> {
        self.file.metadata().map(|meta| meta.len())
    }

    async fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    async fn sync(&self) -> io::Result<()> {
        self.syncs.sync(&self.file)
    }
}

/// Awaits `future`; panics after `secs` seconds on the runtime's clock.
pub(crate) async fn within<T>(secs: u64, what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(std::time::Duration::from_secs(secs), future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} took longer than {secs} s"),
    }
}
