//! One connection's handshake, from its first byte to its outcome.

use std::net::TcpStream;

use crate::connection::{Connection, InputEnd};
use crate::context::Context;
use crate::first_flights::{self, ClientHello};

/// Node's code for a client that disconnects during the handshake.
const DISCONNECTED: &str = "ECONNRESET";

pub enum Outcome {
    /// `verify_error` is OpenSSL's result for the client's chain: 0 if it is valid or absent.
    Established {
        verify_error: i32,
    },
    /// Holds all input so far. Nothing has been sent, so Node's TLS can take over.
    Unsupported(Vec<u8>),
    Failed(String),
}

pub struct Handshake {
    pub connection: Box<Connection>,
    context: Context,
    /// All input, until rustls has accepted the ClientHello.
    hello: Option<Vec<u8>>,
}

impl Handshake {
    pub fn new(socket: TcpStream, context: &Context, input: Vec<u8>) -> Result<Self, rustls::Error> {
        let connection = Box::new(Connection::new(socket, context.initial_config())?);
        Ok(Self { connection, context: context.clone(), hello: Some(input) })
    }

    /// Returns `None` if the handshake must wait for the socket.
    pub fn advance(&mut self, buffer: &mut [u8]) -> Option<Outcome> {
        if let Some(mut hello) = self.hello.take() {
            hello.extend_from_slice(self.connection.read_socket(buffer));
            if !first_flights::is_incomplete(&hello) {
                return self.answer(hello);
            }
            self.hello = Some(hello);
        } else {
            self.connection.receive(buffer);
        }
        if !self.connection.is_handshaking() {
            return Some(self.verify_client());
        }
        self.connection.input_end().map(|end| match end {
            InputEnd::Closed => Outcome::Failed(DISCONNECTED.into()),
            InputEnd::Failed(error) => Outcome::Failed(error.clone()),
        })
    }

    fn answer(&mut self, hello: Vec<u8>) -> Option<Outcome> {
        let config = ClientHello::parse(&hello).and_then(|parsed| self.context.config_for(&parsed));
        if config.is_none_or(|config| self.connection.configure(config).is_err()) {
            return Some(Outcome::Unsupported(hello));
        }
        // A client that gave up while it was queued must not cost a signature.
        if self.connection.input_end().is_some() || matches!(self.connection.socket.peek(&mut [0]), Ok(0)) {
            return Some(Outcome::Failed(DISCONNECTED.into()));
        }
        self.connection.process(&mut hello.clone());
        if self.connection.input_end().is_some() {
            return Some(Outcome::Unsupported(hello));
        }
        self.connection.flush_first_flight();
        None
    }

    /// Also runs for a resumed session, whose ticket holds the chain whether or not it was valid.
    fn verify_client(&self) -> Outcome {
        let chain = self.connection.peer_chain();
        if chain.is_empty() {
            return Outcome::Established { verify_error: 0 };
        }
        match self.context.client_auth.as_ref().and_then(|auth| auth.store.verify_client(chain)) {
            Some(verify_error) => Outcome::Established { verify_error },
            None => Outcome::Failed("the client sent a malformed certificate".into()),
        }
    }
}
