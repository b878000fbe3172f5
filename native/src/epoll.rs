//! Level-triggered epoll, and a queue between threads that it can watch.

use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub const READABLE: u32 = libc::EPOLLIN as u32;
pub const WRITABLE: u32 = libc::EPOLLOUT as u32;

const EVENTS_MAX: usize = 1024;

pub struct Epoll {
    fd: OwnedFd,
    events: Vec<libc::epoll_event>,
}

impl Epoll {
    pub fn new() -> io::Result<Self> {
        // SAFETY: the descriptor is new, so nothing else owns it.
        let fd = unsafe { OwnedFd::from_raw_fd(check(libc::epoll_create1(libc::EPOLL_CLOEXEC))?) };
        Ok(Self { fd, events: vec![libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX] })
    }

    /// Changes the watched events from `current` to `wanted`. With none, not even a hang-up is reported.
    pub fn set_interest(&self, fd: RawFd, current: &mut u32, wanted: u32) -> io::Result<()> {
        let operation = match (*current, wanted) {
            _ if *current == wanted => return Ok(()),
            (0, _) => libc::EPOLL_CTL_ADD,
            (_, 0) => libc::EPOLL_CTL_DEL,
            _ => libc::EPOLL_CTL_MOD,
        };
        let mut event = libc::epoll_event { events: wanted, u64: fd as u64 };
        // SAFETY: `event` outlives the call.
        check(unsafe { libc::epoll_ctl(self.as_raw_fd(), operation, fd, &mut event) })?;
        *current = wanted;
        Ok(())
    }

    /// Returns the ready descriptors; none after the timeout or a signal.
    pub fn wait(&mut self, timeout: Option<Duration>) -> Vec<RawFd> {
        let timeout_ms = timeout.map_or(-1, |timeout| timeout.as_millis() as i32);
        // SAFETY: `events` has `EVENTS_MAX` entries.
        let count = unsafe {
            libc::epoll_wait(self.as_raw_fd(), self.events.as_mut_ptr(), EVENTS_MAX as i32, timeout_ms)
        };
        self.events[..count.max(0) as usize].iter().map(|event| event.u64 as RawFd).collect()
    }
}

impl AsRawFd for Epoll {
    fn as_raw_fd(&self) -> RawFd {
        self.fd.as_raw_fd()
    }
}

/// A queue whose descriptor is readable while it has items.
pub struct Mailbox<T> {
    items: Mutex<VecDeque<T>>,
    semaphore: OwnedFd,
}

impl<T> Mailbox<T> {
    pub fn new() -> io::Result<Self> {
        let flags = libc::EFD_CLOEXEC | libc::EFD_NONBLOCK | libc::EFD_SEMAPHORE;
        // SAFETY: the descriptor is new, so nothing else owns it.
        let semaphore = unsafe { OwnedFd::from_raw_fd(check(libc::eventfd(0, flags))?) };
        Ok(Self { items: Mutex::default(), semaphore })
    }

    pub fn put(&self, item: T) {
        self.items().push_back(item);
        // SAFETY: the call takes no pointer.
        unsafe { libc::eventfd_write(self.as_raw_fd(), 1) };
    }

    pub fn take(&self) -> Option<T> {
        // SAFETY: the temporary outlives the call.
        check(unsafe { libc::eventfd_read(self.as_raw_fd(), &mut 0) }).ok()?;
        self.items().pop_front()
    }

    pub fn count(&self) -> usize {
        self.items().len()
    }

    fn items(&self) -> MutexGuard<'_, VecDeque<T>> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> AsRawFd for Mailbox<T> {
    fn as_raw_fd(&self) -> RawFd {
        self.semaphore.as_raw_fd()
    }
}

fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
