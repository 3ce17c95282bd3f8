//! Reads and writes frames with a four-byte length prefix.
//!
//! The length is validated before allocation, and the buffer grows only as data arrives, so
//! announcing a huge frame does not consume memory.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};

/// Largest frame accepted from anyone: a script, its environment and its arguments fit many times
/// over.
pub(crate) const FRAME_MAX: usize = flurm_wire::frame::REQUEST_BYTES_MAX as usize;
/// Buffer growth increment, bytes.
static PIECE: Knob<usize> = Knob::new("host.frame_io.piece", 64 * 1024, 64, 1 << 20);
/// Bytes that are discarded with one read.
const SKIP_PIECE: usize = 16 << 10;

/// Why a frame could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The peer closed the connection cleanly before the first byte.
    #[error("connection closed")]
    Closed,
    /// The connection broke, or ended within a frame.
    #[error("connection failed: {0}")]
    Io(#[source] io::Error),
    /// The peer announced more than the limit.
    #[error("frame of {0} bytes exceeds the size limit")]
    TooLong(u64),
    /// The read timed out.
    #[error("timed out reading a frame")]
    Late,
    /// The port's budget had no room for the frame.
    #[error("too many large requests are in progress")]
    Busy,
}

/// Reads one frame and returns it without its length.
pub(crate) async fn read_frame<E: Env, S>(
    stream: &mut S,
    within: Duration,
) -> Result<Vec<u8>, FrameError>
where
    S: AsyncRead + Unpin + Send,
{
    read_frame_up_to::<E, S>(stream, FRAME_MAX, within).await
}

/// Like [`read_frame`], for a frame of at most `limit` bytes.
pub(super) async fn read_frame_up_to<E: Env, S: AsyncRead + Unpin + Send>(
    stream: &mut S,
    limit: usize,
    within: Duration,
) -> Result<Vec<u8>, FrameError> {
    let read = async {
        let (mut frame, length) = (Vec::new(), read_length(stream, limit).await?);
        fill(stream, &mut frame, length).await.map(|()| frame)
    };
    E::Rt::timeout(within, read).await.unwrap_or(Err(FrameError::Late))
}

/// Reads a length prefix of at most `limit`.
pub(crate) async fn read_length<S: AsyncRead + Unpin + Send>(
    stream: &mut S,
    limit: usize,
) -> Result<usize, FrameError> {
    let mut length = [0u8; 4];
    let first = stream.read(&mut length).await.map_err(FrameError::Io)?;
    if first == 0 {
        return Err(FrameError::Closed);
    }
    stream.read_exact(&mut length[first..]).await.map_err(FrameError::Io)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > limit {
        return Err(FrameError::TooLong(length as u64));
    }
    Ok(length)
}

/// Reads until `frame` has `length` bytes.
pub(crate) async fn fill<S: AsyncRead + Unpin + Send>(
    stream: &mut S,
    frame: &mut Vec<u8>,
    length: usize,
) -> Result<(), FrameError> {
    let mut body = stream.take((length - frame.len()) as u64);
    while frame.len() < length {
        frame.reserve(PIECE.get().min(length - frame.len()));
        let count = body.read_buf(frame).await.map_err(FrameError::Io)?;
        if count == 0 {
            return Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    assert_eq!(frame.len(), length, "a frame is read whole and never beyond its end");
    Ok(())
}

/// Discards `count` bytes, without holding a buffer while it waits for them.
pub(super) async fn skip<S: AsyncRead + Unpin + Send>(
    stream: &mut S,
    mut count: usize,
) -> Result<(), FrameError> {
    while count > 0 {
        let read = poll_fn(|context| {
            let mut space = [MaybeUninit::uninit(); SKIP_PIECE];
            let mut buffer = ReadBuf::uninit(&mut space[..count.min(SKIP_PIECE)]);
            Pin::new(&mut *stream)
                .poll_read(context, &mut buffer)
                .map_ok(|()| buffer.filled().len())
        });
        match read.await.map_err(FrameError::Io)? {
            0 => return Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into())),
            read => count -= read,
        }
    }
    Ok(())
}

/// Writes a frame that already has its length prefix.
pub(crate) async fn write_frame<E: Env, S>(
    stream: &mut S,
    bytes: &[u8],
    within: Duration,
) -> io::Result<()>
where
    S: AsyncWrite + Unpin + Send,
{
    let write = async {
        stream.write_all(bytes).await?;
        stream.flush().await
    };
    match E::Rt::timeout(within, write).await {
        Ok(result) => result,
        Err(_) => Err(io::ErrorKind::TimedOut.into()),
    }
}
