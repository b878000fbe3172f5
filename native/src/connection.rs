//! TLS on one non-blocking socket. An idle connection holds no buffers.

use std::io::{self, ErrorKind, Read, Write};
use std::mem::take;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, WriteTraffic};

use crate::event_loop::error_code;
use crate::first_flights::split_records;

/// Size of the read buffer that a thread's connections share.
pub const READ_BYTES: usize = 64 * 1024;
/// rustls limits a handshake message to 64 KiB, but not the overhead of the records that carry it.
const INCOMPLETE_BYTES_MAX: usize = 128 * 1024;

pub enum InputEnd {
    Closed,
    Failed(String),
}

pub struct Connection {
    pub socket: TcpStream,
    tls: UnbufferedServerConnection,
    /// The start of a record or handshake message. rustls needs it in every call until it is complete.
    incomplete: Vec<u8>,
    plaintext: Vec<u8>,
    input_end: Option<InputEnd>,
    /// Encrypted output, of which the kernel has taken `sent_bytes`.
    output: Vec<u8>,
    sent_bytes: usize,
    is_shutdown_due: bool,
    /// Reported only after the remaining input, which may hold a client's last packets.
    write_error: Option<io::Error>,
}

impl Connection {
    pub fn new(socket: TcpStream, config: Arc<ServerConfig>) -> Result<Self, rustls::Error> {
        Ok(Self {
            socket,
            tls: UnbufferedServerConnection::new(config)?,
            incomplete: Vec::new(),
            plaintext: Vec::new(),
            input_end: None,
            output: Vec::new(),
            sent_bytes: 0,
            is_shutdown_due: false,
            write_error: None,
        })
    }

    /// Replaces the configuration. Call it before any input is processed.
    pub fn configure(&mut self, config: Arc<ServerConfig>) -> Result<(), rustls::Error> {
        self.tls = UnbufferedServerConnection::new(config)?;
        Ok(())
    }

    pub fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    pub fn peer_chain(&self) -> &[CertificateDer<'static>] {
        self.tls.peer_certificates().unwrap_or_default()
    }

    pub fn input_end(&self) -> Option<&InputEnd> {
        self.input_end.as_ref()
    }

    pub fn is_broken(&self) -> bool {
        self.write_error.is_some() || matches!(self.input_end, Some(InputEnd::Failed(_)))
    }

    pub fn pending_bytes(&self) -> usize {
        self.output.len() - self.sent_bytes
    }

    pub fn take_plaintext(&mut self) -> Vec<u8> {
        take(&mut self.plaintext)
    }

    /// Reads from the socket once, processes the records, and sends pending output.
    pub fn receive(&mut self, buffer: &mut [u8]) {
        let input = self.read_socket(buffer);
        if !input.is_empty() {
            self.process(input);
        }
        self.flush();
        if self.input_end.is_some() {
            // Keeps the socket readable, so that the end is reported after the plaintext that came with it.
            let _ = self.socket.shutdown(Shutdown::Read);
        }
    }

    /// Returns the bytes read; none if the socket would block or the input has ended.
    pub fn read_socket<'a>(&mut self, buffer: &'a mut [u8]) -> &'a mut [u8] {
        if self.input_end.is_some() {
            return &mut [];
        }
        let failed = |error: &io::Error| InputEnd::Failed(error_code(error));
        match self.socket.read(buffer) {
            Ok(0) => self.input_end = Some(self.write_error.as_ref().map_or(InputEnd::Closed, failed)),
            Ok(count) => return &mut buffer[..count],
            Err(error) if is_transient(&error) => {}
            Err(error) => self.input_end = Some(failed(&error)),
        }
        &mut []
    }

    /// Processes received bytes, overwriting them. It sends nothing.
    pub fn process(&mut self, input: &mut [u8]) {
        let mut joined = take(&mut self.incomplete);
        if joined.is_empty() {
            let consumed = self.process_records(input);
            self.incomplete = input[consumed..].to_vec();
        } else {
            joined.extend_from_slice(input);
            let consumed = self.process_records(&mut joined);
            self.incomplete = if consumed == 0 { joined } else { joined[consumed..].to_vec() };
        }
        if self.incomplete.len() > INCOMPLETE_BYTES_MAX {
            self.input_end = Some(InputEnd::Failed("a handshake message is too large".into()));
        }
    }

    /// Returns the number of bytes consumed.
    fn process_records(&mut self, input: &mut [u8]) -> usize {
        let mut consumed = 0;
        // After an error, rustls is called only for the alert that it has queued.
        while !matches!(self.input_end, Some(InputEnd::Failed(_))) || self.tls.wants_write() {
            let status = self.tls.process_tls_records(&mut input[consumed..]);
            consumed += status.discard;
            match status.state {
                Ok(ConnectionState::ReadTraffic(mut traffic)) => {
                    while let Some(Ok(record)) = traffic.next_record() {
                        consumed += record.discard;
                        self.plaintext.extend_from_slice(record.payload);
                    }
                }
                Ok(ConnectionState::EncodeTlsData(record)) => append_record(record, &mut self.output),
                Ok(ConnectionState::TransmitTlsData(records)) => records.done(),
                Ok(ConnectionState::PeerClosed) => self.input_end = Some(InputEnd::Closed),
                Ok(_) => break,
                Err(error) => self.input_end = Some(InputEnd::Failed(error.to_string())),
            }
        }
        consumed
    }

    pub fn encrypt(&mut self, plaintext: &[u8]) -> io::Result<()> {
        self.append_traffic(|traffic, output| traffic.encrypt(plaintext, output))
    }

    /// Queues close_notify. `flush` half-closes the socket once that is sent.
    pub fn end_output(&mut self) -> io::Result<()> {
        self.is_shutdown_due = true;
        self.append_traffic(|traffic, output| traffic.queue_close_notify(output))
    }

    fn append_traffic(
        &mut self,
        encrypt: impl Fn(&mut WriteTraffic<ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        let Ok(ConnectionState::WriteTraffic(mut traffic)) =
            self.tls.process_tls_records(&mut self.incomplete).state
        else {
            return Err(io::Error::other("the TLS session is closed"));
        };
        let start = self.output.len();
        loop {
            match encrypt(&mut traffic, &mut self.output[start..]) {
                Ok(count) => {
                    self.output.truncate(start + count);
                    return Ok(());
                }
                Err(EncryptError::InsufficientSize(size)) => {
                    self.output.resize(start + size.required_size, 0)
                }
                Err(error) => return Err(io::Error::other(error)),
            }
        }
    }

    /// Sends the response to the ClientHello.
    pub fn flush_first_flight(&mut self) {
        if let Some(records) = split_records(&self.output) {
            self.output = records;
        }
        self.flush();
    }

    /// Hands as much output to the kernel as it takes. After a write error, output is discarded.
    pub fn flush(&mut self) {
        if self.pending_bytes() > 0 && self.write_error.is_none() {
            match self.socket.write(&self.output[self.sent_bytes..]) {
                Ok(count) => self.sent_bytes += count,
                Err(error) if is_transient(&error) => {}
                Err(error) => self.write_error = Some(error),
            }
        }
        if self.write_error.is_some() {
            self.sent_bytes = self.output.len();
        }
        // Frees the sent part once it is the larger one, so that copying takes linear time overall.
        if self.sent_bytes > self.pending_bytes() {
            self.output = self.output[take(&mut self.sent_bytes)..].to_vec();
        }
        if self.pending_bytes() == 0 && take(&mut self.is_shutdown_due) {
            let _ = self.socket.shutdown(Shutdown::Write);
        }
    }
}

fn append_record(mut record: EncodeTlsData<ServerConnectionData>, output: &mut Vec<u8>) {
    let start = output.len();
    while let Err(EncodeError::InsufficientSize(size)) = record.encode(&mut output[start..]) {
        output.resize(start + size.required_size, 0);
    }
}

fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}
