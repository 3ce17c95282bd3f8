//! Runs a future that is not `Send` as a task. A world never leaves its thread, so the future stays
//! in a thread-local table and the task holds only its key.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::world::{LocalFuture, TaskFuture};

thread_local! {
    static FUTURES: RefCell<BTreeMap<u64, LocalFuture<()>>> = const { RefCell::new(BTreeMap::new()) };
    static LAST_KEY: Cell<u64> = const { Cell::new(0) };
}

struct Local(u64);

pub(in crate::workload) fn task(future: impl Future<Output = ()> + 'static) -> TaskFuture {
    let key = LAST_KEY.get() + 1;
    LAST_KEY.set(key);
    FUTURES.with_borrow_mut(|futures| futures.insert(key, Box::pin(future)));
    Box::pin(Local(key))
}

impl Future for Local {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let future = FUTURES.with_borrow_mut(|futures| futures.remove(&self.0));
        let mut future = future.expect("a task is polled on the thread of its world");
        let poll = future.as_mut().poll(cx);
        FUTURES.with_borrow_mut(|futures| futures.insert(self.0, future));
        poll
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        drop(FUTURES.try_with(|futures| futures.borrow_mut().remove(&self.0)));
    }
}
