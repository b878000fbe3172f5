//! Bridges differences between rustls and OpenSSL in the unencrypted start of a handshake.

use std::sync::LazyLock;

use crate::openssl;

const HANDSHAKE_RECORD: u8 = 22;
const RECORD_VERSION: [u8; 2] = [3, 3];
const RECORD_HEADER_BYTES: usize = 5;
const RECORD_BYTES_MAX: usize = 16 * 1024;
const VERSION_AND_RANDOM_BYTES: usize = 34;
/// The pseudo cipher suite of RFC 7507.
const FALLBACK_SCSV: &[u8] = &[0x56, 0];
const MAX_FRAGMENT_LENGTH: usize = 1;
const SUPPORTED_GROUPS: usize = 10;
const SIGNATURE_ALGORITHMS: usize = 13;
const EARLY_DATA: usize = 42;
const SUPPORTED_VERSIONS: usize = 43;
const KEY_SHARE: usize = 51;
const TLS13: u16 = 0x0304;

/// Shows the algorithms that OpenSSL's version and configuration enable.
pub static OPENSSL_HELLO: LazyLock<ClientHello> = LazyLock::new(|| {
    openssl::default_client_hello().and_then(|record| ClientHello::parse(record.leak())).unwrap_or_default()
});

/// Returns whether `input` is only the start of a valid handshake record.
pub fn is_incomplete(input: &[u8]) -> bool {
    let length = input.get(3..).and_then(|rest| Reader(rest).number(2)).unwrap_or(0);
    input.first().is_none_or(|&kind| kind == HANDSHAKE_RECORD)
        && length <= RECORD_BYTES_MAX
        && input.len() < RECORD_HEADER_BYTES + length
}

/// Gives each unencrypted message of the server's first flight a record of its own, as OpenSSL does. rustls
/// joins them, and the input buffer of a device may be only as large as the largest message.
pub fn split_records(flight: &[u8]) -> Option<Vec<u8>> {
    let mut records = Reader(flight);
    let mut joined = Vec::new();
    while records.0.first() == Some(&HANDSHAKE_RECORD) {
        records.bytes(3)?; // type and version
        joined.extend_from_slice(records.vector(2)?);
    }
    let mut messages = Reader(&joined);
    let mut output = Vec::new();
    while let Some((_type, rest)) = messages.0.split_first() {
        for fragment in messages.bytes(4 + Reader(rest).number(3)?)?.chunks(RECORD_BYTES_MAX) {
            output.push(HANDSHAKE_RECORD);
            output.extend(RECORD_VERSION);
            output.extend((fragment.len() as u16).to_be_bytes());
            output.extend(fragment);
        }
    }
    output.extend(records.0);
    Some(output)
}

#[derive(Default)]
pub struct ClientHello<'a> {
    session_id: &'a [u8],
    suites: &'a [u8],
    /// The type and data of each extension.
    extensions: Vec<(usize, &'a [u8])>,
}

impl<'a> ClientHello<'a> {
    /// Returns `None` unless the first record holds a whole ClientHello. Validation is left to the TLS library.
    pub fn parse(input: &'a [u8]) -> Option<Self> {
        let mut record = Reader(input.strip_prefix(&[HANDSHAKE_RECORD])?);
        record.bytes(2)?; // version
        let mut message = Reader(record.vector(2).filter(|body| body.len() <= RECORD_BYTES_MAX)?);
        message.bytes(1)?; // type
        let mut hello = Reader(message.vector(3)?);
        hello.bytes(VERSION_AND_RANDOM_BYTES)?;
        let session_id = hello.vector(1)?;
        let suites = hello.vector(2)?;
        hello.vector(1)?; // compression methods
        let mut list = Reader(hello.vector(2)?);
        let mut extensions = Vec::new();
        while !list.0.is_empty() {
            extensions.push((list.number(2)?, list.vector(2)?));
        }
        Some(Self { session_id, suites, extensions })
    }

    /// Looks for features that OpenSSL honours and rustls would ignore.
    pub fn has_ignored_feature(&self) -> bool {
        self.suites.chunks(2).any(|suite| suite == FALLBACK_SCSV)
            || self.extensions.iter().any(|(kind, _)| matches!(*kind, MAX_FRAGMENT_LENGTH | EARLY_DATA))
    }

    /// wolfSSL sends no session id unless it is built for middlebox compatibility, and has an unusual order of
    /// extensions. Some other clients match too.
    pub fn may_be_wolfssl(&self) -> bool {
        const ORDER: [usize; 3] = [SUPPORTED_VERSIONS, SIGNATURE_ALGORITHMS, SUPPORTED_GROUPS];
        let kinds = self.extensions.iter().map(|&(kind, _)| kind);
        self.session_id.is_empty() || kinds.filter(|kind| ORDER.contains(kind)).eq(ORDER)
    }

    pub fn offers_tls13(&self) -> bool {
        self.codes(SUPPORTED_VERSIONS, 1).contains(&TLS13)
    }

    pub fn signature_schemes(&self) -> Vec<u16> {
        self.codes(SIGNATURE_ALGORITHMS, 2)
    }

    pub fn groups(&self) -> Vec<u16> {
        self.codes(SUPPORTED_GROUPS, 2)
    }

    pub fn key_share_groups(&self) -> Vec<u16> {
        let mut shares = Reader(self.list(KEY_SHARE, 2));
        let mut groups = Vec::new();
        while let (Some(group), Some(_key)) = (shares.number(2), shares.vector(2)) {
            groups.push(group as u16);
        }
        groups
    }

    fn codes(&self, extension: usize, length_width: usize) -> Vec<u16> {
        let (codes, _) = self.list(extension, length_width).as_chunks();
        codes.iter().copied().map(u16::from_be_bytes).collect()
    }

    /// Returns the list that an extension holds; empty if it is absent or malformed.
    fn list(&self, extension: usize, length_width: usize) -> &[u8] {
        let found = self.extensions.iter().find(|(kind, _)| *kind == extension);
        found.and_then(|(_, data)| Reader(data).vector(length_width)).unwrap_or_default()
    }
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn number(&mut self, width: usize) -> Option<usize> {
        Some(self.bytes(width)?.iter().fold(0, |number, &byte| (number << 8) | usize::from(byte)))
    }

    /// Reads a field whose length precedes it in `width` bytes.
    fn vector(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.bytes(length)
    }
}
