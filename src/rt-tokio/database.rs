//! Databases. Each connection lives on a thread of its own: one writer and a pool of readers.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use flurm_base::database_tls::DatabaseTls;
use flurm_base::sync::Mutex;
use flurm_rt::{Database, Location, Snapshot, Stored, Work};
use flurm_sql::{Engine, Reader, Server, Source, Writer};
use flurm_store::{Schema, StoreError, Tx};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// Snapshots open at once.
const READERS_MAX: usize = 32;
/// Longest wait for a free reader.
const READER_WAIT: Duration = Duration::from_secs(30);
/// Write transactions that are queued or running.
const WRITES_MAX: usize = 64;
/// Age from which a snapshot is ended if it keeps the write-ahead log above its limit.
const SNAPSHOT_GRACE: Duration = Duration::from_secs(5);
/// Interval between checks whether the threads of a closed database have ended.
const CLOSE_PAUSE: Duration = Duration::from_millis(10);

type Reply = oneshot::Sender<Result<(), StoreError>>;

enum Read {
    Begin(Reply),
    Run(Work, Reply),
    End,
}

type IdleReaders = Arc<Mutex<Vec<mpsc::Sender<Read>>>>;

struct Pool {
    source: Arc<Source>,
    writes: tokio::sync::mpsc::Sender<(Work, Reply)>,
    readers: Arc<Semaphore>,
    idle: IdleReaders,
    /// Each thread holds a clone until it has dropped its connection.
    is_closed: Arc<AtomicBool>,
}

/// A reader that returns to the pool when dropped.
struct Lease {
    reads: mpsc::Sender<Read>,
    idle: IdleReaders,
    _permit: OwnedSemaphorePermit,
}

fn source(location: Location, tls: DatabaseTls, schema: &'static Schema) -> Arc<Source> {
    let engine = match location {
        Location::Sqlite(path) => Engine::Sqlite(path),
        Location::Postgres { host, port, user, password, name } => {
            Engine::Postgresql(Server { hosts: host, port, user, password, name })
        }
    };
    Arc::new(Source::new(engine, schema).with_tls(tls))
}

/// Runs `work` on a snapshot of a database that a daemon may be using, and changes nothing. It
/// blocks, so it must be called outside asynchronous code.
pub fn read_database(
    location: Location,
    tls: DatabaseTls,
    schema: &'static Schema,
    work: impl FnOnce(&mut dyn Tx) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let mut reader = Reader::new(source(location, tls, schema));
    reader.begin()?;
    reader.read(work)
}

pub(crate) async fn open(
    location: Location,
    tls: DatabaseTls,
    schema: &'static Schema,
) -> Result<Arc<dyn Database>, StoreError> {
    let source = source(location, tls, schema);
    let (writes, mut queue) = tokio::sync::mpsc::channel::<(Work, Reply)>(WRITES_MAX);
    let (opened, result) = oneshot::channel();
    let is_closed = Arc::<AtomicBool>::default();
    let (shared, must_end) = (Arc::clone(&source), Arc::clone(&is_closed));
    spawn("db-writer", move || {
        let mut writer = Writer::new(shared);
        let _ = opened.send(writer.migrate());
        while let Some((work, reply)) = queue.blocking_recv()
            && !must_end.load(Ordering::SeqCst)
        {
            let _ = reply.send(writer.write(work));
        }
    })?;
    result.await.map_err(stopped)??;
    let readers = Arc::new(Semaphore::new(READERS_MAX));
    Ok(Arc::new(Pool { source, writes, readers, idle: IdleReaders::default(), is_closed }))
}

fn spawn(name: &str, body: impl FnOnce() + Send + 'static) -> Result<(), StoreError> {
    let thread = std::thread::Builder::new().name(name.to_owned()).spawn(body);
    let failed = |error| StoreError::Unavailable(format!("cannot start a thread: {error}"));
    thread.map(drop).map_err(failed)
}

fn stopped<E>(_: E) -> StoreError {
    StoreError::Unavailable("its thread has stopped".into())
}

fn serve_reads(source: Arc<Source>, queue: &mpsc::Receiver<Read>, is_closed: &AtomicBool) {
    let mut reader = Reader::new(source);
    let mut began = Instant::now();
    loop {
        let next = match reader.is_open() {
            true => queue.recv_timeout(SNAPSHOT_GRACE),
            false => queue.recv().map_err(RecvTimeoutError::from),
        };
        if is_closed.load(Ordering::SeqCst) {
            return;
        }
        if began.elapsed() >= SNAPSHOT_GRACE {
            reader.yield_to_writer();
        }
        match next {
            Ok(Read::Begin(reply)) => {
                began = Instant::now();
                let _ = reply.send(reader.begin());
            }
            Ok(Read::Run(work, reply)) => {
                let _ = reply.send(reader.read(work));
            }
            Ok(Read::End) => reader.end(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

impl Pool {
    async fn lease(&self) -> Result<Lease, StoreError> {
        let permit = tokio::time::timeout(READER_WAIT, Arc::clone(&self.readers).acquire_owned());
        let busy = |_| StoreError::Unavailable(format!("{READERS_MAX} other queries are running"));
        let permit = permit.await.map_err(busy)?.map_err(stopped)?;
        let idle = self.idle.lock().pop();
        let reads = match idle {
            Some(reads) => reads,
            None => {
                let ((reads, queue), source) = (mpsc::channel(), Arc::clone(&self.source));
                let is_closed = Arc::clone(&self.is_closed);
                spawn("db-reader", move || serve_reads(source, &queue, &is_closed))?;
                reads
            }
        };
        Ok(Lease { reads, idle: Arc::clone(&self.idle), _permit: permit })
    }
}

impl Database for Pool {
    fn write_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(async {
            let (reply, result) = oneshot::channel();
            self.writes.send((work, reply)).await.map_err(stopped)?;
            result.await.map_err(stopped)?
        })
    }

    fn snapshot(&self) -> Stored<'_, Box<dyn Snapshot>> {
        Box::pin(async {
            let lease = self.lease().await?;
            lease.request(Read::Begin).await?;
            Ok(Box::new(lease) as Box<dyn Snapshot>)
        })
    }

    fn reserve_space(&self, directory: &Path, bytes: u64) {
        self.source.reserve_space(directory, bytes);
    }

    fn close(&self) -> Stored<'_, ()> {
        Box::pin(async {
            self.is_closed.store(true, Ordering::SeqCst);
            // Wakes the writer, which ends without a reply.
            let _ = self.write_with(Box::new(|_| Ok(()))).await;
            while Arc::strong_count(&self.is_closed) > 1 {
                self.idle.lock().clear();
                tokio::time::sleep(CLOSE_PAUSE).await;
            }
            Ok(())
        })
    }
}

impl Lease {
    async fn request(&self, read: impl FnOnce(Reply) -> Read) -> Result<(), StoreError> {
        let (reply, result) = oneshot::channel();
        self.reads.send(read(reply)).map_err(stopped)?;
        result.await.map_err(stopped)?
    }
}

impl Snapshot for Lease {
    fn read_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(self.request(|reply| Read::Run(work, reply)))
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.reads.send(Read::End).is_ok() {
            self.idle.lock().push(self.reads.clone());
        }
    }
}
