//! The threads that run handshakes, so that a connection storm uses spare cores and delays no message.

use std::collections::HashMap;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::connection::{Connection, READ_BYTES};
use crate::epoll::{Epoll, Mailbox, READABLE, WRITABLE};
use crate::event_loop::error_code;
use crate::handshake::{Handshake, Outcome};
use crate::openssl;

const THREADS_MAX: usize = 4;
/// On a shared core, the event loop gets three times the CPU time of a handshake thread.
const NICENESS: i32 = 5;
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

type Finished = Mailbox<(Box<Connection>, Outcome)>;

enum Job {
    Run(Handshake),
    Stop,
}

pub struct HandshakePool {
    pub finished: Arc<Finished>,
    threads: Vec<(Arc<Mailbox<Job>>, JoinHandle<()>)>,
    next_thread: usize,
}

impl HandshakePool {
    pub fn start(timeout: Duration) -> io::Result<Self> {
        let mut pool = Self { finished: Arc::new(Mailbox::new()?), threads: Vec::new(), next_thread: 0 };
        for _ in 0..thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX) {
            let jobs = Arc::new(Mailbox::new()?);
            let worker = Worker {
                epoll: Epoll::new()?,
                jobs: jobs.clone(),
                finished: pool.finished.clone(),
                running: HashMap::new(),
                read_buffer: vec![0; READ_BYTES],
                timeout,
            };
            worker.epoll.set_interest(jobs.as_raw_fd(), &mut 0, READABLE)?;
            pool.threads
                .push((jobs, thread::Builder::new().name("tls-handshake".into()).spawn(|| worker.run())?));
        }
        Ok(pool)
    }

    /// The number of handshakes that no thread has started yet.
    pub fn queued(&self) -> usize {
        self.threads.iter().map(|(jobs, _)| jobs.count()).sum()
    }

    pub fn submit(&mut self, handshake: Handshake) {
        self.next_thread = (self.next_thread + 1) % self.threads.len();
        let (jobs, _) = &self.threads[self.next_thread];
        jobs.put(Job::Run(handshake));
    }
}

impl Drop for HandshakePool {
    fn drop(&mut self) {
        for (jobs, thread) in self.threads.drain(..) {
            while jobs.take().is_some() {}
            jobs.put(Job::Stop);
            let _ = thread.join();
        }
    }
}

struct Running {
    handshake: Handshake,
    deadline: Instant,
    interest: u32,
}

struct Worker {
    epoll: Epoll,
    jobs: Arc<Mailbox<Job>>,
    finished: Arc<Finished>,
    running: HashMap<RawFd, Running>,
    read_buffer: Vec<u8>,
    timeout: Duration,
}

impl Worker {
    /// Each round advances all ready handshakes but starts only one, so that they complete under overload.
    fn run(mut self) {
        // SAFETY: the call takes no pointer. On Linux it affects only this thread.
        unsafe { libc::nice(NICENESS) };
        let mut checked_at = Instant::now();
        loop {
            for fd in self.epoll.wait((!self.running.is_empty()).then_some(TIMEOUT_CHECK_INTERVAL)) {
                if let Some(running) = self.running.remove(&fd) {
                    self.advance(running);
                } else if let Some(job) = self.jobs.take() {
                    let Job::Run(handshake) = job else { return };
                    let _ = handshake.connection.socket.set_nodelay(true);
                    self.advance(Running { handshake, deadline: Instant::now() + self.timeout, interest: 0 });
                }
            }
            if checked_at.elapsed() >= TIMEOUT_CHECK_INTERVAL {
                checked_at = Instant::now();
                self.expire(checked_at);
            }
        }
    }

    fn advance(&mut self, mut running: Running) {
        let _guard = openssl::delay_exit();
        let outcome = catch_unwind(AssertUnwindSafe(|| running.handshake.advance(&mut self.read_buffer)))
            .unwrap_or_else(|_| Some(Outcome::Failed("internal error in the native TLS engine".into())));
        if let Some(outcome) = outcome {
            return self.finish(running, outcome);
        }
        let connection = &running.handshake.connection;
        let fd = connection.socket.as_raw_fd();
        let wanted = if connection.pending_bytes() > 0 { WRITABLE } else { READABLE };
        match self.epoll.set_interest(fd, &mut running.interest, wanted) {
            Ok(()) => drop(self.running.insert(fd, running)),
            Err(error) => self.finish(running, Outcome::Failed(error_code(&error))),
        }
    }

    fn expire(&mut self, now: Instant) {
        let _guard = openssl::delay_exit();
        let expired: Vec<_> = self.running.extract_if(|_, running| running.deadline <= now).collect();
        for (_, running) in expired {
            self.finish(running, Outcome::Failed("ERR_TLS_HANDSHAKE_TIMEOUT".into()));
        }
    }

    /// Even a failed connection is closed on the event loop, so its descriptor identifies it until then.
    fn finish(&self, mut running: Running, outcome: Outcome) {
        let connection = running.handshake.connection;
        let _ = self.epoll.set_interest(connection.socket.as_raw_fd(), &mut running.interest, 0);
        self.finished.put((connection, outcome));
    }
}
