//! Reads a request in two steps, so that only a sender with a valid credential can have its body
//! stored.
//!
//! The credential precedes the body. [`Incoming::read_head`] reads up to its end, the daemon verifies
//! it, and [`Incoming::authenticate`] reads the rest within that user's share of the port's budget.
//! The body of a refused request is discarded, since clients read the reply only after sending it.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env, Net};
use flurm_wire::{Errno, Fault, Frame, frame};

use crate::auth::{Claim, Unverified, Verified};
use crate::net::frame_io::{FRAME_MAX, FrameError, fill, read_length, skip};
use crate::net::sessions::{Connection, FREE_BYTES};

/// Size limit of a header and credential. A forwarded request names up to 65,535 nodes and their
/// addresses there.
const HEAD_MAX: usize = 8 << 20;
/// Reserved bytes arrive in at most this many steps, none of which may stall while others wait.
const STEPS_MAX: usize = 4;
const STEP_BYTES_MIN: usize = 256 << 10;
/// The error of a request for which the budget had no room in time. Its sender may repeat it.
pub(crate) const NO_ROOM: Errno = Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF;

type Stream<E> = <<E as Env>::Net as Net>::Stream;

/// A request whose head has arrived.
pub(crate) struct Incoming {
    bytes: Vec<u8>,
    length: usize,
    /// Timeout for the head, and again for the body.
    within: Duration,
}

impl Incoming {
    /// Reads at least the header and credential, and counts the connection as a session.
    pub(crate) async fn read_head<E: Env>(
        connection: &mut Connection,
        stream: &mut Stream<E>,
        within: Duration,
    ) -> Result<Self, FrameError> {
        let read = async {
            let start = async {
                let (mut bytes, length) = (Vec::new(), read_length(stream, FRAME_MAX).await?);
                fill(stream, &mut bytes, length.min(FREE_BYTES)).await?;
                Ok::<_, FrameError>(Self { bytes, length, within })
            };
            let start = connection.unless_displaced::<E, _>(start).await;
            let mut request = start.ok_or(FrameError::Late)??;
            while let Some(end) = request.longer_head() {
                connection.reserve_head::<E>(end - request.bytes.len()).await?;
                request.read_reserved::<E>(connection, stream, end).await?;
            }
            connection.begin_session();
            Ok(request)
        };
        E::Rt::timeout(within, read).await.unwrap_or(Err(FrameError::Late))
    }

    /// Returns how far to read if the head is incomplete, and may still be valid.
    fn longer_head(&self) -> Option<usize> {
        let limit = Some(self.length.min(HEAD_MAX)).filter(|limit| self.bytes.len() < *limit)?;
        let Err(frame::FrameError::Malformed(error)) = self.frame() else { return None };
        let Fault::Truncated { needed, left } = error.fault else { return None };
        let end = self.bytes.len() + needed.saturating_sub(left);
        (end <= limit).then(|| limit.min(end + FREE_BYTES))
    }

    async fn read_reserved<E: Env>(
        &mut self,
        connection: &Connection,
        stream: &mut Stream<E>,
        end: usize,
    ) -> Result<(), FrameError> {
        self.bytes.reserve_exact(end - self.bytes.len());
        while self.bytes.len() < end {
            let next = end.min(self.bytes.len() + STEP_BYTES_MIN.max(end / STEPS_MAX));
            let step = connection.unless_stalled::<E, _>(fill(stream, &mut self.bytes, next));
            step.await.ok_or(FrameError::Late)??;
        }
        Ok(())
    }

    /// Parses the request. Its body is complete once [`Self::authenticate`] has succeeded.
    pub(crate) fn frame(&self) -> Result<Frame<'_>, frame::FrameError> {
        frame::split_request(&self.bytes, self.length)
    }

    /// The bytes that have been read, with the length prefix.
    pub(crate) fn received(&self) -> Vec<u8> {
        [&(self.length as u32).to_be_bytes()[..], &self.bytes].concat()
    }

    /// Frees the request, and discards what has not been read of it.
    pub(crate) async fn discard<E: Env>(
        &mut self,
        connection: &mut Connection,
        stream: &mut Stream<E>,
    ) {
        let left = std::mem::take(&mut self.length) - std::mem::take(&mut self.bytes).len();
        connection.release();
        if left > 0 {
            connection.end_session();
            let skipped = connection.unless_displaced::<E, _>(skip(stream, left));
            // The refusal is sent in any case.
            let _ = E::Rt::timeout(self.within, skipped).await;
        }
    }

    /// Reads the body if the credential is valid, and compares the two. The bytes stay reserved
    /// until the connection ends or [releases](Connection::release) them.
    pub(crate) async fn authenticate<E: Env>(
        &mut self,
        connection: &mut Connection,
        stream: &mut Stream<E>,
        claim: Result<Claim, Unverified>,
    ) -> Result<(Frame<'_>, Verified), Unverified> {
        let claim = match claim {
            Ok(claim) if self.length > FREE_BYTES => {
                Box::pin(self.read_body::<E>(connection, stream, &claim)).await.map(|()| claim)
            }
            claim => claim,
        };
        if claim.is_err() {
            Box::pin(self.discard::<E>(connection, stream)).await;
        }
        let (claim, frame) = (claim?, self.frame().map_err(|error| incomplete(&error))?);
        let verified = claim.verify(frame.header.msg_type, frame.body)?;
        Ok((frame, verified))
    }

    async fn read_body<E: Env>(
        &mut self,
        connection: &mut Connection,
        stream: &mut Stream<E>,
        claim: &Claim,
    ) -> Result<(), Unverified> {
        let (length, within) = (self.length, self.within);
        connection.end_session();
        let reserve = connection.reserve_request::<E>(claim, length);
        if !matches!(E::Rt::timeout(within / 2, reserve).await, Ok(Ok(()))) {
            let text = format!("no room for a request of {length} bytes from uid {}", claim.uid());
            return Err(Unverified { errno: NO_ROOM, text });
        }
        let read = E::Rt::timeout(within, self.read_reserved::<E>(connection, stream, length));
        match read.await {
            Ok(Ok(())) => {
                connection.begin_session();
                Ok(())
            }
            Ok(Err(FrameError::Late)) | Err(_) => {
                let text = format!("a request from uid {} arrived too slowly", claim.uid());
                Err(Unverified { errno: NO_ROOM, text })
            }
            Ok(Err(error)) => Err(incomplete(&error)),
        }
    }
}

fn incomplete(error: &dyn std::error::Error) -> Unverified {
    Unverified { errno: Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET, text: error.to_string() }
}
