//! The standard input and output of simulated programs that exchange data with their parent.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use super::process::ProcKey;

/// The direction of a pipe, as the child sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    Input,
    Output,
}

/// An unbounded pipe.
#[derive(Debug, Default)]
struct Pipe {
    bytes: VecDeque<u8>,
    reader: Option<Waker>,
}

/// All open pipes, by the child's key.
#[derive(Debug, Default)]
pub(super) struct Pipes(BTreeMap<(ProcKey, Direction), Pipe>);

/// Gives a process its pipes.
pub(crate) fn open(key: ProcKey) {
    for direction in [Direction::Input, Direction::Output] {
        super::with(|w| w.processes.pipes.0.insert((key, direction), Pipe::default()));
    }
}

/// Appends to a pipe. Does nothing if the process has none.
pub(crate) fn write(key: ProcKey, direction: Direction, bytes: &[u8]) {
    let reader = super::with(|w| {
        let pipe = w.processes.pipes.0.get_mut(&(key, direction))?;
        pipe.bytes.extend(bytes);
        pipe.reader.take()
    });
    if let Some(reader) = reader {
        reader.wake();
    }
}

/// Takes up to `most` bytes. If there are none, the task is woken by the next write.
pub(super) fn take(key: ProcKey, direction: Direction, most: usize, cx: &Context<'_>) -> Vec<u8> {
    super::with(|w| {
        let Some(pipe) = w.processes.pipes.0.get_mut(&(key, direction)) else { return Vec::new() };
        if pipe.bytes.is_empty() {
            pipe.reader = Some(cx.waker().clone());
        }
        let count = most.min(pipe.bytes.len());
        pipe.bytes.drain(..count).collect()
    })
}

/// Reads exactly `count` bytes of a process's standard input.
pub(crate) async fn read_input(key: ProcKey, count: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    poll_fn(|cx| {
        while bytes.len() < count {
            let more = take(key, Direction::Input, count - bytes.len(), cx);
            if more.is_empty() {
                return Poll::Pending;
            }
            bytes.extend(more);
        }
        Poll::Ready(())
    })
    .await;
    bytes
}
