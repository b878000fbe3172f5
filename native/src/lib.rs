//! The native TLS engine: server-side TLS on accepted sockets, with rustls. It knows nothing of MQTT.
//!
//! This file is the interface to JavaScript, which `src/listeners/native/addon.ts` mirrors and documents.
//! A connection is identified by its file descriptor.

mod client_auth;
mod connection;
mod context;
mod epoll;
mod event_loop;
mod first_flights;
mod handshake;
mod handshake_pool;
mod openssl;
mod post_quantum;
mod tickets;

use std::collections::HashMap;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, IntoRawFd, RawFd};
use std::time::Duration;

use napi::bindgen_prelude::{Buffer, BufferSlice, Either, Function};
use napi::{Env, Error, Result};
use napi_derive::napi;

use connection::{Connection, InputEnd, READ_BYTES};
use context::Context;
use epoll::{Epoll, READABLE, WRITABLE};
use event_loop::Watcher;
use handshake::{Handshake, Outcome};
use handshake_pool::HandshakePool;

/// Raise it, here and in `addon.ts`, with every change to the interface.
#[napi]
pub const INTERFACE_VERSION: u32 = 3;

#[napi(object, object_from_js = false)]
#[derive(Default)]
pub struct HandshakeResult {
    pub fd: i32,
    pub unsupported_input: Option<Buffer>,
    pub error: Option<String>,
    pub chain: Vec<Buffer>,
    pub verify_error: i32,
    pub verify_reason: Option<String>,
}

struct Established {
    connection: Box<Connection>,
    is_reading: bool,
    /// The events for which the socket is registered with epoll.
    interest: u32,
}

#[napi]
pub struct Engine {
    epoll: Epoll,
    watcher: Watcher,
    pool: HandshakePool,
    established: HashMap<RawFd, Established>,
    read_buffer: Vec<u8>,
}

#[napi]
impl Engine {
    #[napi(constructor, catch_unwind)]
    pub fn new(env: &Env, handshake_timeout_ms: u32, on_ready: Function<(), ()>) -> Result<Self> {
        let epoll = Epoll::new()?;
        let pool = HandshakePool::start(Duration::from_millis(handshake_timeout_ms.into()))?;
        epoll.set_interest(pool.finished.as_raw_fd(), &mut 0, READABLE)?;
        let watcher = Watcher::start(env, epoll.as_raw_fd(), on_ready)?;
        Ok(Self { epoll, watcher, pool, established: HashMap::new(), read_buffer: vec![0; READ_BYTES] })
    }

    #[napi]
    pub fn set_referenced(&self, is_referenced: bool) {
        self.watcher.set_referenced(is_referenced);
    }

    #[napi(catch_unwind)]
    pub fn queued_handshakes(&self) -> u32 {
        self.pool.queued() as u32
    }

    #[napi(catch_unwind)]
    pub fn adopt(&mut self, context: &Context, fd: i32, fd_limit: f64, input: &[u8]) -> Option<i32> {
        // SAFETY: the caller's socket is open during this call.
        let socket = unsafe { BorrowedFd::borrow_raw(fd) }.try_clone_to_owned().ok()?;
        let duplicate = socket.as_raw_fd();
        if f64::from(duplicate) >= fd_limit {
            return None;
        }
        self.pool.submit(Handshake::new(socket.into(), context, input.to_vec()).ok()?);
        Some(duplicate)
    }

    #[napi]
    pub fn abort_handshake(&self, fd: i32) {
        // SAFETY: the call takes no pointer, and the descriptor is open until `next_handshake` returns it.
        unsafe { libc::shutdown(fd, libc::SHUT_RDWR) };
    }

    #[napi(catch_unwind)]
    pub fn poll(&mut self) -> Vec<i32> {
        let finished = self.pool.finished.as_raw_fd();
        self.epoll
            .wait(Some(Duration::ZERO))
            .into_iter()
            .map(|fd| if fd == finished { -1 } else { fd })
            .collect()
    }

    #[napi(catch_unwind)]
    pub fn next_handshake(&mut self) -> Option<HandshakeResult> {
        let (connection, outcome) = self.pool.finished.take()?;
        let mut result = HandshakeResult { fd: connection.socket.as_raw_fd(), ..Default::default() };
        match outcome {
            Outcome::Failed(error) => result.error = Some(error),
            Outcome::Unsupported(input) => {
                result.fd = connection.socket.into_raw_fd();
                result.unsupported_input = Some(input.into());
            }
            Outcome::Established { verify_error } => {
                result.verify_error = verify_error;
                result.verify_reason = (verify_error != 0).then(|| openssl::verify_reason(verify_error));
                result.chain = connection.peer_chain().iter().map(|der| der.to_vec().into()).collect();
                self.established.insert(result.fd, Established { connection, is_reading: true, interest: 0 });
            }
        }
        Some(result)
    }

    #[napi(catch_unwind)]
    pub fn read<'env>(
        &mut self,
        env: &'env Env,
        fd: i32,
    ) -> Result<Option<Either<BufferSlice<'env>, String>>> {
        self.with(fd, |Established { connection, .. }, buffer| {
            connection.receive(buffer);
            let plaintext = connection.take_plaintext();
            if !plaintext.is_empty() {
                return Ok(Some(Either::A(BufferSlice::copy_from(env, plaintext)?)));
            }
            Ok(connection.input_end().map(|end| match end {
                InputEnd::Closed => Either::B(String::new()),
                InputEnd::Failed(error) => Either::B(error.clone()),
            }))
        })?
    }

    #[napi(catch_unwind)]
    pub fn set_reading(&mut self, fd: i32, is_reading: bool) -> Result<()> {
        self.with(fd, |established, _| established.is_reading = is_reading)
    }

    #[napi]
    pub fn set_keep_alive(
        &self,
        fd: i32,
        idle_seconds: i32,
        interval_seconds: i32,
        count: i32,
    ) -> Result<()> {
        for (level, name, value) in [
            (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE, idle_seconds),
            (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL, interval_seconds),
            (libc::IPPROTO_TCP, libc::TCP_KEEPCNT, count),
            (libc::SOL_SOCKET, libc::SO_KEEPALIVE, 1),
        ] {
            let length = size_of_val(&value) as libc::socklen_t;
            // SAFETY: the pointer and the length describe `value`, which outlives the call.
            if unsafe { libc::setsockopt(fd, level, name, (&raw const value).cast(), length) } != 0 {
                return Err(io::Error::last_os_error().into());
            }
        }
        Ok(())
    }

    #[napi(catch_unwind)]
    pub fn write(&mut self, fd: i32, bytes: &[u8]) -> Result<i64> {
        self.send(fd, |connection| connection.encrypt(bytes))
    }

    #[napi(catch_unwind)]
    pub fn flush(&mut self, fd: i32) -> Result<i64> {
        self.send(fd, |_| Ok(()))
    }

    #[napi(catch_unwind)]
    pub fn end(&mut self, fd: i32) -> Result<i64> {
        self.send(fd, Connection::end_output)
    }

    #[napi(catch_unwind)]
    pub fn close(&mut self, fd: i32) {
        if let Some(mut established) = self.established.remove(&fd) {
            // Closing alone would leave the socket registered while another process has a duplicate.
            let _ = self.epoll.set_interest(fd, &mut established.interest, 0);
        }
    }
}

impl Engine {
    /// Runs an operation on a connection, and then updates its registration with epoll.
    fn with<T>(&mut self, fd: RawFd, operation: impl FnOnce(&mut Established, &mut [u8]) -> T) -> Result<T> {
        let established =
            self.established.get_mut(&fd).ok_or_else(|| Error::from_reason("unknown connection"))?;
        let result = operation(established, &mut self.read_buffer);
        let read = if established.is_reading { READABLE } else { 0 };
        let write = if established.connection.pending_bytes() > 0 { WRITABLE } else { 0 };
        self.epoll.set_interest(fd, &mut established.interest, read | write)?;
        Ok(result)
    }

    /// Sends the output that `produce` adds. Returns the pending bytes, or -1 if the connection is broken.
    fn send(&mut self, fd: RawFd, produce: impl FnOnce(&mut Connection) -> io::Result<()>) -> Result<i64> {
        self.with(fd, |Established { connection, .. }, _| {
            if !connection.is_broken() {
                produce(connection)?;
            }
            connection.flush();
            Ok(if connection.is_broken() { -1 } else { connection.pending_bytes() as i64 })
        })?
    }
}
