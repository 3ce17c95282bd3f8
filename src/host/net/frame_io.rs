//! Reads and writes frames with a four-byte length prefix.
//!
//! The length is validated before allocation, and the buffer grows only as data arrives, so
//! announcing a huge frame does not consume memory.

use std::io;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Largest frame accepted from anyone: a script, its environment and its arguments fit many times
/// over.
pub(crate) const FRAME_MAX: usize = flurm_wire::frame::REQUEST_BYTES_MAX as usize;
/// Buffer growth increment, bytes.
static PIECE: Knob<usize> = Knob::new("host.frame_io.piece", 64 * 1024, 64, 1 << 20);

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
    #[error("frame of {0} bytes exceeds the limit of {FRAME_MAX}")]
    TooLong(u64),
    /// The read timed out.
    #[error("timed out reading a frame")]
    Late,
}

/// Reads one frame and returns it without its length.
pub(crate) async fn read_frame<E: Env, S>(
    stream: &mut S,
    within: Duration,
) -> Result<Vec<u8>, FrameError>
where
    S: AsyncRead + Unpin + Send,
{
    match E::Rt::timeout(within, read_now(stream)).await {
        Ok(result) => result,
        Err(_) => Err(FrameError::Late),
    }
}

async fn read_now<S: AsyncRead + Unpin + Send>(stream: &mut S) -> Result<Vec<u8>, FrameError> {
    let mut length = [0u8; 4];
    let first = stream.read(&mut length).await.map_err(FrameError::Io)?;
    if first == 0 {
        return Err(FrameError::Closed);
    }
    stream.read_exact(&mut length[first..]).await.map_err(FrameError::Io)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_MAX {
        return Err(FrameError::TooLong(length as u64));
    }
    let mut frame = Vec::with_capacity(length.min(PIECE.get()));
    let mut body = stream.take(length as u64);
    while frame.len() < length {
        frame.reserve(PIECE.get().min(length - frame.len()));
        let count = body.read_buf(&mut frame).await.map_err(FrameError::Io)?;
        if count == 0 {
            return Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into()));
        }
    }
    assert_eq!(frame.len(), length, "a frame is read whole and never beyond its end");
    Ok(frame)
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
