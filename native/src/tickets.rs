//! Session tickets under keys that a node's workers share; see `src/listeners/ticket-keys.ts`.
//!
//! A ticket is a key name, a random salt, and the AES-256-GCM encryption of its issue time and the session.
//! The name serves only to route the client to a worker: any worker accepts the ticket.

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Prk, Salt};
use ring::rand::{self, SystemRandom};
use rustls::pki_types::UnixTime;
use rustls::server::ProducesTickets;

const NAME_BYTES: usize = 16;
const SALT_BYTES: usize = 16;
/// The same as OpenSSL's.
const LIFETIME_SECONDS: u32 = 7200;
/// A session includes the client's chain. A larger one gets no ticket, which a device must return from a 4 KiB buffer.
const SESSION_BYTES_MAX: usize = 3500;

#[derive(Debug)]
pub struct Tickets {
    name: Vec<u8>,
    secret: Prk,
}

impl Tickets {
    pub fn new(keys: &[u8]) -> Self {
        let (name, secret) = keys.split_at(NAME_BYTES);
        Self { name: name.to_vec(), secret: Salt::new(HKDF_SHA256, b"grapevine ticket").extract(secret) }
    }

    /// Each ticket has its own key, so the nonce can be constant.
    fn cipher(&self, salt: &[u8]) -> Option<(LessSafeKey, Nonce)> {
        let key = LessSafeKey::new(self.secret.expand(&[salt], &AES_256_GCM).ok()?.into());
        Some((key, Nonce::assume_unique_for_key([0; NONCE_LEN])))
    }
}

impl ProducesTickets for Tickets {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        LIFETIME_SECONDS
    }

    fn encrypt(&self, session: &[u8]) -> Option<Vec<u8>> {
        if session.len() > SESSION_BYTES_MAX {
            return None;
        }
        let salt: [u8; SALT_BYTES] = rand::generate(&SystemRandom::new()).ok()?.expose();
        let (key, nonce) = self.cipher(&salt)?;
        let mut body = [&UnixTime::now().as_secs().to_be_bytes(), session].concat();
        key.seal_in_place_append_tag(nonce, Aad::from(&self.name), &mut body).ok()?;
        Some([&self.name[..], &salt, &body].concat())
    }

    fn decrypt(&self, mut ticket: &[u8]) -> Option<Vec<u8>> {
        let name = ticket.split_off(..NAME_BYTES)?;
        let (key, nonce) = self.cipher(ticket.split_off(..SALT_BYTES)?)?;
        let mut body = ticket.to_vec();
        let (issued_at, session) =
            key.open_in_place(nonce, Aad::from(name), &mut body).ok()?.split_first_chunk()?;
        let age_seconds = UnixTime::now().as_secs().abs_diff(u64::from_be_bytes(*issued_at));
        (age_seconds <= LIFETIME_SECONDS.into()).then(|| session.to_vec())
    }
}
