//! The PMI 1.1 and 2.0 text protocols between an MPI process and its launcher.
//!
//! A session starts with an init line that selects the version. Version 1.1 continues with lines of
//! space-separated `key=value` pairs, version 2.0 with length-prefixed messages of
//! semicolon-terminated pairs. Sources: traffic of MPICH 4.0 and libpmi2, and `mpi/pmi2/client.c`.

/// Longest request, bytes (libpmi2's `PMII_MAX_COMMAND_LEN`; lines of MPICH stay below 1024).
pub const REQUEST_BYTES_MAX: usize = 64 << 10;
/// Width of the space-padded decimal length prefix in version 2.0.
const LENGTH_BYTES: usize = 6;
/// The last line of a request of several lines in version 1.1.
const LAST_LINE: &[u8] = b"endcmd\n";

/// A version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Line-based.
    V1_1,
    /// Length-prefixed.
    V2_0,
}

/// A protocol error. The stream cannot be resynchronized afterwards.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PmiError {
    /// A request is longer than [`REQUEST_BYTES_MAX`].
    #[error("a request is longer than {REQUEST_BYTES_MAX} bytes")]
    TooLong,
    /// The init line is missing or selects an unsupported version.
    #[error("unsupported PMI init line {0:?}")]
    Opening(String),
    /// A request has invalid syntax.
    #[error("{0}")]
    Malformed(&'static str),
}

/// A message from a PMI client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Said {
    /// The init line, with the selected version.
    Opening(Version),
    /// A request.
    Request(Request),
}

/// A request: a command and its pairs, in the order they came.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The command name.
    pub command: String,
    pairs: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Request {
    /// The value of a key; the first where there are several.
    pub fn value(&self, key: &str) -> Option<&[u8]> {
        let found = self.pairs.iter().find(|(name, _)| name == key.as_bytes());
        found.map(|(_, value)| value.as_slice())
    }

    /// The value of a key that is a number.
    pub fn number(&self, key: &str) -> Option<u32> {
        std::str::from_utf8(self.value(key)?).ok()?.trim().parse().ok()
    }

    /// Whether the value of a key is true.
    pub fn is_true(&self, key: &str) -> bool {
        self.value(key).is_some_and(|value| value.eq_ignore_ascii_case(b"TRUE"))
    }

    fn of(mut pairs: Vec<(Vec<u8>, Vec<u8>)>) -> Result<Self, PmiError> {
        if pairs.is_empty() {
            return Err(PmiError::Malformed("a request is empty"));
        }
        let (key, command) = pairs.remove(0);
        if key != b"cmd" && key != b"mcmd" {
            return Err(PmiError::Malformed("a request does not start with a command"));
        }
        if pairs.iter().any(|(key, value)| key.contains(&0) || value.contains(&0)) {
            return Err(PmiError::Malformed("a request contains a NUL byte"));
        }
        Ok(Self { command: String::from_utf8_lossy(&command).into_owned(), pairs })
    }
}

/// Incremental parser for one client's stream.
#[derive(Clone, Debug, Default)]
pub struct Inbox {
    version: Option<Version>,
    bytes: Vec<u8>,
}

impl Inbox {
    /// The client's version, once its init line has been read.
    pub const fn version(&self) -> Option<Version> {
        self.version
    }

    /// Buffers received bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns the next complete message, if any.
    ///
    /// # Errors
    /// On invalid input, which ends the session.
    pub fn read(&mut self) -> Result<Option<Said>, PmiError> {
        match self.version {
            None => {
                let Some(line) = self.line()? else { return Ok(None) };
                let version = opening(&line)?;
                self.version = Some(version);
                Ok(Some(Said::Opening(version)))
            }
            Some(Version::V1_1) => {
                let Some(text) = self.lines()? else { return Ok(None) };
                let pairs = pairs_of_lines(&text)?;
                Request::of(pairs).map(|request| Some(Said::Request(request)))
            }
            Some(Version::V2_0) => {
                let Some(text) = self.text()? else { return Ok(None) };
                let pairs = pairs_of_text(&text)?;
                Request::of(pairs).map(|request| Some(Said::Request(request)))
            }
        }
    }

    /// Takes one line, including its newline.
    fn line(&mut self) -> Result<Option<Vec<u8>>, PmiError> {
        let end = self.bytes.iter().position(|byte| *byte == b'\n');
        self.take(end.map(|end| end + 1))
    }

    /// A request of version 1.1: one line, or several that end with [`LAST_LINE`].
    fn lines(&mut self) -> Result<Option<Vec<u8>>, PmiError> {
        if !self.bytes.starts_with(b"mcmd=") {
            return self.line();
        }
        let last = self.bytes.windows(LAST_LINE.len()).position(|window| window == LAST_LINE);
        let text = self.take(last.map(|start| start + LAST_LINE.len()))?;
        Ok(text.map(|mut text| {
            text.truncate(text.len() - LAST_LINE.len());
            text
        }))
    }

    /// A request of version 2.0, without its length.
    fn text(&mut self) -> Result<Option<Vec<u8>>, PmiError> {
        let Some(length) = self.bytes.get(..LENGTH_BYTES) else { return Ok(None) };
        let length = std::str::from_utf8(length).ok().and_then(|text| text.trim().parse().ok());
        let length: usize = length.ok_or(PmiError::Malformed("a request has no length"))?;
        if length > REQUEST_BYTES_MAX {
            return Err(PmiError::TooLong);
        }
        let end = LENGTH_BYTES + length;
        let text = self.take((end <= self.bytes.len()).then_some(end))?;
        Ok(text.map(|text| text[LENGTH_BYTES..].to_vec()))
    }

    fn take(&mut self, end: Option<usize>) -> Result<Option<Vec<u8>>, PmiError> {
        match end {
            None if self.bytes.len() > LENGTH_BYTES + REQUEST_BYTES_MAX => Err(PmiError::TooLong),
            None => Ok(None),
            Some(end) => Ok(Some(self.bytes.drain(..end).collect())),
        }
    }
}

fn opening(line: &[u8]) -> Result<Version, PmiError> {
    let request = Request::of(pairs_of_lines(line)?)?;
    let versions = (request.number("pmi_version"), request.number("pmi_subversion"));
    match (request.command.as_str(), versions) {
        ("init", (Some(1), Some(1))) => Ok(Version::V1_1),
        ("init", (Some(2), Some(0))) => Ok(Version::V2_0),
        _ => Err(PmiError::Opening(String::from_utf8_lossy(line).trim_end().to_owned())),
    }
}

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

fn pair(text: &[u8]) -> Result<(Vec<u8>, Vec<u8>), PmiError> {
    let at = text.iter().position(|byte| *byte == b'=');
    let at = at.ok_or(PmiError::Malformed("a key has no value"))?;
    Ok((text[..at].to_vec(), text[at + 1..].to_vec()))
}

/// Parses pairs separated by spaces or newlines.
fn pairs_of_lines(text: &[u8]) -> Result<Pairs, PmiError> {
    let between = if text.starts_with(b"mcmd=") { b'\n' } else { b' ' };
    let words = text.split(|byte| *byte == between || *byte == b'\n');
    words.filter(|word| !word.is_empty()).map(pair).collect()
}

/// Parses semicolon-terminated pairs; `;;` escapes a semicolon.
fn pairs_of_text(text: &[u8]) -> Result<Pairs, PmiError> {
    let (mut pairs, mut now, mut at) = (Vec::new(), Vec::new(), 0);
    while let Some(&byte) = text.get(at) {
        let doubled = byte == b';' && text.get(at + 1) == Some(&b';');
        if byte == b';' && !doubled {
            pairs.push(pair(&now)?);
            now.clear();
        } else {
            now.push(byte);
        }
        at += 1 + usize::from(doubled);
    }
    if !now.is_empty() {
        return Err(PmiError::Malformed("the last value of a request is unterminated"));
    }
    Ok(pairs)
}

/// Builds the reply to an init line.
pub fn welcome(version: Version) -> Vec<u8> {
    let (major, minor) = match version {
        Version::V1_1 => (1, 1),
        Version::V2_0 => (2, 0),
    };
    let line = format!("cmd=response_to_init rc=0 pmi_version={major} pmi_subversion={minor}\n");
    line.into_bytes()
}

/// Builder for a reply.
#[derive(Clone, Debug)]
pub struct Reply {
    version: Version,
    text: Vec<u8>,
}

impl Reply {
    /// Begins a reply.
    pub fn new(version: Version, command: &str) -> Self {
        Self { version, text: Vec::new() }.with("cmd", command)
    }

    /// Adds a pair. In version 1.1, spaces and newlines in the value become `_`.
    pub fn with(mut self, key: &str, value: impl AsRef<[u8]>) -> Self {
        let value = value.as_ref();
        match self.version {
            Version::V1_1 => {
                if !self.text.is_empty() {
                    self.text.push(b' ');
                }
                self.text.extend_from_slice(key.as_bytes());
                self.text.push(b'=');
                let plain = |byte: &u8| if matches!(byte, b' ' | b'\n') { b'_' } else { *byte };
                self.text.extend(value.iter().map(plain));
            }
            Version::V2_0 => {
                self.text.extend_from_slice(key.as_bytes());
                self.text.push(b'=');
                for byte in value {
                    self.text.extend(std::iter::repeat_n(*byte, 1 + usize::from(*byte == b';')));
                }
                self.text.push(b';');
            }
        }
        self
    }

    /// Adds a number.
    pub fn number(self, key: &str, value: i64) -> Self {
        self.with(key, value.to_string())
    }

    /// Encodes the reply. Its length must fit in six digits.
    pub fn into_bytes(mut self) -> Vec<u8> {
        match self.version {
            Version::V1_1 => {
                self.text.push(b'\n');
                self.text
            }
            Version::V2_0 => {
                let mut bytes = format!("{:<LENGTH_BYTES$}", self.text.len()).into_bytes();
                assert_eq!(bytes.len(), LENGTH_BYTES, "a reply is too long to be sent");
                bytes.append(&mut self.text);
                bytes
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_all(bytes: &[u8]) -> Result<Vec<Said>, PmiError> {
        let mut inbox = Inbox::default();
        let mut all = Vec::new();
        // One byte at a time: a request may come in any pieces.
        for byte in bytes {
            inbox.add(&[*byte]);
            while let Some(message) = inbox.read()? {
                all.push(message);
            }
        }
        Ok(all)
    }

    fn requests(bytes: &[u8]) -> Vec<Request> {
        let requests =
            parse_all(bytes).unwrap().into_iter().filter_map(|parse_all| match parse_all {
                Said::Request(request) => Some(request),
                Said::Opening(_) => None,
            });
        requests.collect()
    }

    #[test]
    fn lines_of_mpich_are_understood() {
        let text = b"cmd=init pmi_version=1 pmi_subversion=1\ncmd=get_maxes\n\
            cmd=put kvsname=7.0 key=bc-0 value=a=b;c\n\
            mcmd=spawn\nnprocs=2\nexecname=/a b\nendcmd\ncmd=finalize\n";
        let all = requests(text);
        let commands: Vec<&str> = all.iter().map(|request| request.command.as_str()).collect();
        assert_eq!(commands, ["get_maxes", "put", "spawn", "finalize"]);
        assert_eq!(all[1].value("value"), Some(b"a=b;c".as_slice()));
        assert_eq!(
            (all[2].number("nprocs"), all[2].value("execname")),
            (Some(2), Some(&b"/a b"[..]))
        );
    }

    #[test]
    fn texts_of_libpmi2_are_understood() {
        let text = b"cmd=init pmi_version=2 pmi_subversion=0\n\
            58    cmd=fullinit;pmijobid=7.0;pmirank=1;threaded=FALSE;a=1;;2;\
            14    cmd=kvs-fence;";
        let all = requests(text);
        assert_eq!((all[0].command.as_str(), all[0].number("pmirank")), ("fullinit", Some(1)));
        assert_eq!((all[0].value("a"), all[0].is_true("threaded")), (Some(&b"1;2"[..]), false));
        assert_eq!(all[1].command, "kvs-fence");
    }

    #[test]
    fn malformed_input_ends_the_session() {
        for wrong in [
            b"cmd=init pmi_version=3 pmi_subversion=0\n".as_slice(),
            b"cmd=get_maxes\n",
            b"\n",
            b"cmd=init pmi_version=1 pmi_subversion=1\nwhat\n",
            b"cmd=init pmi_version=1 pmi_subversion=1\nkey=1 cmd=get\n",
            b"cmd=init pmi_version=2 pmi_subversion=0\ncmd=init pmi_version=2\n",
            b"cmd=init pmi_version=2 pmi_subversion=0\n999999",
            b"cmd=init pmi_version=2 pmi_subversion=0\n5     cmd=a",
            b"cmd=init pmi_version=2 pmi_subversion=0\n12    cmd=a;k=\0\0\0;",
        ] {
            assert!(parse_all(wrong).is_err(), "{}", String::from_utf8_lossy(wrong));
        }
        let mut inbox = Inbox::default();
        inbox.add(&vec![b'a'; REQUEST_BYTES_MAX + 7]);
        assert_eq!(inbox.read(), Err(PmiError::TooLong));
    }

    #[test]
    fn replies_have_the_form_of_their_version() {
        let reply = |version| Reply::new(version, "x").number("rc", -1).with("msg", "a b;c");
        assert_eq!(reply(Version::V1_1).into_bytes(), b"cmd=x rc=-1 msg=a_b;c\n");
        assert_eq!(reply(Version::V2_0).into_bytes(), b"23    cmd=x;rc=-1;msg=a b;;c;");
        let welcome = welcome(Version::V2_0);
        assert_eq!(welcome, b"cmd=response_to_init rc=0 pmi_version=2 pmi_subversion=0\n");
    }
}
