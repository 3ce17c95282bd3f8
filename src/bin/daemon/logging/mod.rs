//! Log destinations and format.
//!
//! A daemon logs to its log file, also to stderr in the foreground, and to syslog if it has
//! neither or its syslog key is set.
//! A panic is logged and aborts the process, so that its peers take over.

mod record;
mod repeats;

use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use flurm_base::sync::Mutex;
use flurm_host::{LogControl, LogLevels};
use flurm_rt::Clock;
use flurm_rt_tokio::{SYSLOG_SOCKET, SystemClock};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use self::record::Record;
use self::repeats::Repeats;
use crate::daemon::{debug_flags, telemetry};

pub use self::record::use_json;

/// The default syslog socket.
const SYSLOG: &str = "/dev/log";
/// Facility "daemon" in a syslog priority.
const FACILITY_DAEMON: u8 = 3 << 3;
/// Permission bits of a log file.
const FILE_MODE: u32 = 0o640;

/// A Slurm log level: 0 quiet, 1 fatal, 2 error, 3 info, 4 verbose, 5–9 debug to debug5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Verbosity(pub u8);

impl Verbosity {
    /// Slurm's default.
    pub const INFO: Self = Self(3);
    const MAX: Self = Self(9);

    /// Reads a name or a number, as in `SlurmctldDebug`.
    pub fn parse(text: &str) -> Option<Self> {
        let names = [
            "quiet", "fatal", "error", "info", "verbose", "debug", "debug2", "debug3", "debug4",
            "debug5",
        ];
        if let Ok(number) = text.parse::<u8>() {
            return (number <= Self::MAX.0).then_some(Self(number));
        }
        let position = names.iter().position(|name| name.eq_ignore_ascii_case(text))?;
        u8::try_from(position).ok().map(Self)
    }

    /// Raises the level by the number of `-v` options.
    pub fn raised(self, times: usize) -> Self {
        let times = u8::try_from(times).unwrap_or(u8::MAX);
        Self(self.0.saturating_add(times)).min(Self::MAX)
    }

    /// Filters FLURM's targets at this level, and libraries two levels lower.
    fn targets(self) -> Targets {
        let libraries = Self(self.0.saturating_sub(2));
        Targets::new()
            .with_default(libraries.filter())
            .with_target("flurm", self.filter())
            .with_target(flurm_host::trace::TARGET, LevelFilter::OFF)
    }

    fn filter(self) -> LevelFilter {
        match self.0 {
            0 => LevelFilter::OFF,
            1 | 2 => LevelFilter::ERROR,
            3 => LevelFilter::INFO,
            4 | 5 => LevelFilter::DEBUG,
            _ => LevelFilter::TRACE,
        }
    }
}

/// Logging configuration.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Program name, used as the syslog tag.
    pub program: &'static str,
    /// Log file.
    pub file: Option<PathBuf>,
    /// `SlurmSchedLogFile`.
    pub scheduler_file: Option<PathBuf>,
    /// Also to standard error.
    pub stderr: bool,
    /// Configured level.
    pub verbosity: Verbosity,
    /// Number of `-v` options.
    pub raised: usize,
}

/// A shared handle to the open log.
#[derive(Clone)]
pub struct Log {
    main: LogWriter,
    scheduler: Option<LogWriter>,
    raised: usize,
    /// Replaces the filters of the main and scheduler logs.
    select: Arc<dyn Fn(Targets, Targets) + Send + Sync>,
}

/// The destinations of one log.
#[derive(Clone)]
struct LogWriter(Arc<Sinks>);

struct Sinks {
    program: &'static str,
    stderr: bool,
    path: Option<PathBuf>,
    file: Mutex<Option<File>>,
    /// The syslog socket.
    system: Option<PathBuf>,
    repeats: Mutex<Repeats>,
}

impl Log {
    /// Opens the log and installs the global subscriber and the panic hook.
    pub fn start(settings: Settings) -> io::Result<Self> {
        Self::start_with_syslog(settings, LogControl::default())
    }

    /// Like [`Log::start`], with the syslog level that `control` holds.
    pub(crate) fn start_with_syslog(settings: Settings, control: LogControl) -> io::Result<Self> {
        let Settings { program, file, scheduler_file, stderr, verbosity, raised } = settings;
        let socket = std::env::var_os(SYSLOG_SOCKET).map_or(SYSLOG.into(), PathBuf::from);
        let has_only_syslog = file.is_none() && !stderr;
        if has_only_syslog && !socket.exists() {
            eprintln!("{program}: no log file is set and syslog is unavailable");
        }
        let for_syslog = move |main: &Targets| match control.syslog_level() {
            Some(level) => Verbosity(level).targets(),
            None if has_only_syslog => main.clone(),
            None => Targets::new(),
        };
        let (wanted, of_syslog) =
            reload::Layer::new(for_syslog(&verbosity.raised(raised).targets()));
        let syslog = LogWriter::syslog(program, socket).with_filter(wanted);
        let main = LogWriter::open(program, file, stderr)?;
        let scheduler = scheduler_file.map(|file| LogWriter::open(program, Some(file), false));
        let scheduler = scheduler.transpose()?;
        let (wanted, of_main) = reload::Layer::new(verbosity.raised(raised).targets());
        let layer = main.clone().with_filter(wanted);
        let (wanted, of_scheduler) = reload::Layer::new(Targets::new());
        let second = scheduler.clone().map(|writer| writer.with_filter(wanted));
        let registry = tracing_subscriber::registry().with(layer).with(second).with(syslog);
        registry.with(telemetry::layer()).try_init().map_err(io::Error::other)?;
        super::panic_hook::install();
        let select = move |main: Targets, scheduler| {
            // Reloading fails only if the layer is gone, which leaves nowhere to report it.
            let _ = of_syslog.reload(for_syslog(&main));
            let _ = of_main.reload(main);
            let _ = of_scheduler.reload(scheduler);
        };
        Ok(Self { main, scheduler, raised, select: Arc::new(select) })
    }

    /// Reopens the log files after rotation.
    pub fn reopen(&self) -> io::Result<()> {
        self.scheduler.iter().try_for_each(LogWriter::reopen)?;
        self.main.reopen()
    }

    /// Applies new log levels and debug flags.
    pub fn obey(&self, levels: LogLevels) {
        let raised = if levels.by_hand { 0 } else { self.raised };
        let main = Verbosity(levels.level).raised(raised).targets();
        let main = main.with_targets(debug_flags::sources(levels.flags));
        let scheduler = match levels.scheduler {
            true => Targets::new().with_targets(debug_flags::scheduler()),
            false => Targets::new(),
        };
        (self.select)(main, scheduler);
    }
}

impl LogWriter {
    fn open(program: &'static str, path: Option<PathBuf>, stderr: bool) -> io::Result<Self> {
        let file = path.as_deref().map(open).transpose()?;
        let (file, repeats) = (Mutex::new(file), Mutex::default());
        Ok(Self(Arc::new(Sinks { program, stderr, path, file, system: None, repeats })))
    }

    fn syslog(program: &'static str, socket: PathBuf) -> Self {
        let (file, repeats) = Default::default();
        Self(Arc::new(Sinks {
            program,
            stderr: false,
            path: None,
            file,
            system: Some(socket),
            repeats,
        }))
    }

    fn reopen(&self) -> io::Result<()> {
        if let Some(path) = &self.0.path {
            let fresh = open(path)?;
            *self.0.file.lock() = Some(fresh);
        }
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(FILE_MODE);
    options.open(path).map_err(|error| {
        io::Error::new(error.kind(), format!("could not open the log {}: {error}", path.display()))
    })
}

/// Reopens `path` if `file` has been renamed or removed. Step daemons get no SIGUSR2, and neither
/// does a daemon whose log is rotated by the logrotate file of Slurm's package.
fn follow_rotation(file: &mut File, path: &Path) {
    let inode = |found: Metadata| (found.dev(), found.ino());
    if std::fs::metadata(path).map(inode).ok() != file.metadata().map(inode).ok()
        && let Ok(fresh) = open(path)
    {
        *file = fresh;
    }
}

/// Sends one message. It is dropped if syslog's queue is full, which must not stall the daemon.
fn send_to_syslog(path: &Path, message: &str) -> io::Result<usize> {
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to(message.as_bytes(), path)
}

/// Buffers one event and, on drop, writes it to all destinations as one line.
pub struct Line<'a> {
    sinks: &'a Sinks,
    severity: u8,
    text: Vec<u8>,
}

impl Write for Line<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line<'_> {
    /// Ignores write errors, since there is nowhere to report them.
    fn drop(&mut self) {
        let text = String::from_utf8_lossy(self.text.strip_suffix(b"\n").unwrap_or(&self.text));
        let text = escaped(&text);
        let line = format!("{text}\n");
        if self.sinks.stderr {
            let _ = io::stderr().write_all(line.as_bytes());
        }
        let mut file = self.sinks.file.lock();
        if let Some(file) = file.as_mut() {
            if let Some(path) = &self.sinks.path {
                follow_rotation(file, path);
            }
            let _ = file.write_all(line.as_bytes());
        }
        if let Some(system) = &self.sinks.system {
            let priority = FACILITY_DAEMON | self.severity;
            let head = format!("<{priority}>{}[{}]: ", self.sinks.program, std::process::id());
            let _ = send_to_syslog(system, &format!("{head}{text}"));
        }
    }
}

/// Escapes the characters with which a job name or other text of a user could start a new log line,
/// control a terminal or reverse the direction of writing.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match is_unsafe(character) {
            true => safe.extend(character.escape_default()),
            false => safe.push(character),
        }
    }
    safe
}

fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl<S: Subscriber> Layer<S> for LogWriter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (sinks, record) = (&*self.0, Record::new(event));
        let mut repeats = sinks.repeats.lock();
        let records = repeats.admit(record, Instant::now());
        drop(repeats);
        for record in records {
            let text = (record.line(sinks.program, SystemClock.wall()) + "\n").into_bytes();
            drop(Line { sinks, severity: severity(*record.metadata.level()), text });
        }
    }
}

fn severity(level: Level) -> u8 {
    match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        _ => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_read_by_name_and_number() {
        assert_eq!(Verbosity::parse("info"), Some(Verbosity::INFO));
        assert_eq!(Verbosity::parse("DEBUG2"), Some(Verbosity(6)));
        assert_eq!(Verbosity::parse("9"), Some(Verbosity(9)));
        assert_eq!(Verbosity::parse("10"), None);
        assert_eq!(Verbosity::parse("loud"), None);
    }

    #[test]
    fn raising_saturates() {
        assert_eq!(Verbosity::INFO.raised(2), Verbosity(5));
        assert_eq!(Verbosity::INFO.raised(1_000), Verbosity::MAX);
    }

    #[test]
    fn libraries_are_quieter_than_we_are() {
        let targets = Verbosity::INFO.targets();
        assert!(targets.would_enable("flurm_host::controller", &Level::INFO));
        assert!(!targets.would_enable("flurm_host::controller", &Level::DEBUG));
        assert!(!targets.would_enable("openraft::core", &Level::INFO));
        let targets = Verbosity(5).targets();
        assert!(targets.would_enable("flurm_raft", &Level::DEBUG));
        assert!(!targets.would_enable("openraft::core", &Level::DEBUG));
    }

    #[test]
    fn only_characters_that_can_forge_a_line_are_escaped() {
        assert_eq!(escaped("a\n\r\t\0\x1b[2K\x7f"), r"a\n\r\t\u{0}\u{1b}[2K\u{7f}");
        assert_eq!(escaped("\u{85}\u{2028}\u{202e}"), r"\u{85}\u{2028}\u{202e}");
        assert_eq!(escaped(r#"größe 作业 "a\b""#), r#"größe 作业 "a\b""#);
    }

    #[test]
    fn an_event_is_one_line_in_the_file_and_in_syslog() {
        let path = std::env::temp_dir().join(format!("flurm-escape-{}", std::process::id()));
        let socket = path.with_extension("socket");
        let syslog = UnixDatagram::bind(&socket).unwrap();
        let file = Mutex::new(Some(open(&path).unwrap()));
        let (system, repeats) = (Some(socket.clone()), Mutex::default());
        let sinks = Sinks { program: "t", stderr: false, path: None, file, system, repeats };
        let subscriber = tracing_subscriber::registry().with(LogWriter(Arc::new(sinks)));
        let name = "a\nFORGED\n";
        tracing::subscriber::with_default(subscriber, || tracing::info!(%name, "job {name}"));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        std::fs::remove_file(socket).unwrap();
        let mut datagram = [0; 256];
        let length = syslog.recv(&mut datagram).unwrap();
        let sent = String::from_utf8_lossy(&datagram[..length]);
        for line in [text.strip_suffix('\n').unwrap(), &sent] {
            assert!(line.ends_with(r"] job a\nFORGED\n name=a\nFORGED\n"), "{line}");
        }
    }

    /// Re-executes itself as the panicking daemon.
    #[test]
    fn a_panic_is_logged_and_ends_the_process() {
        const PART: &str = "FLURM_TEST_PANIC_LOG";
        if let Some(path) = std::env::var_os(PART) {
            let file = Some(PathBuf::from(path));
            let settings = Settings {
                program: "test",
                file,
                scheduler_file: None,
                stderr: false,
                verbosity: Verbosity::INFO,
                raised: 0,
            };
            let _log = Log::start(settings).unwrap();
            let _ = std::thread::spawn(|| panic!("test panic")).join();
            unreachable!("a panicking thread aborts the process");
        }
        let path = std::env::temp_dir().join(format!("flurm-panic-{}", std::process::id()));
        let name = "daemon::logging::tests::a_panic_is_logged_and_ends_the_process";
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        let output = command.args(["--exact", name]).env(PART, &path).output().unwrap();
        let signal = std::os::unix::process::ExitStatusExt::signal(&output.status);
        assert_eq!(signal, Some(6), "{output:?}");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert!(text.starts_with("[20"), "{text}");
        assert!(text.contains("error: fatal: "), "{text}");
        assert!(text.contains("test panic"), "{text}");
        assert!(text.contains("logging/mod.rs"), "the location is logged: {text}");
    }
}
