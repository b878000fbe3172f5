//! Bridges differences between rustls and OpenSSL in the unencrypted start of a handshake.

const HANDSHAKE_RECORD: u8 = 22;
const RECORD_VERSION: [u8; 2] = [3, 3];
const RECORD_HEADER_BYTES: usize = 5;
const RECORD_BYTES_MAX: usize = 16 * 1024;
const VERSION_AND_RANDOM_BYTES: usize = 34;
/// The pseudo cipher suite of RFC 7507.
const FALLBACK_SCSV: &[u8] = &[0x56, 0];
const MAX_FRAGMENT_LENGTH: usize = 1;
const SIGNATURE_ALGORITHMS: usize = 13;
const EARLY_DATA: usize = 42;

/// Returns whether rustls may try the connection, or `None` if more input is needed. A ClientHello that
/// spans records is unsupported. Validation is left to the TLS library.
pub fn is_supported(input: &[u8]) -> Option<bool> {
    if *input.first()? != HANDSHAKE_RECORD {
        return Some(false);
    }
    let mut record = Reader(input);
    record.bytes(3)?; // type and version
    let length = record.number(2)?;
    Some(length <= RECORD_BYTES_MAX && has_ignored_feature(Reader(record.bytes(length)?)) == Some(false))
}

/// Looks for features that OpenSSL honours and rustls would ignore. Returns `None` for a malformed message.
fn has_ignored_feature(message: Reader) -> Option<bool> {
    let ClientHello { suites, extensions } = ClientHello::parse(message)?;
    let is_fallback = suites.chunks(2).any(|suite| suite == FALLBACK_SCSV);
    Some(is_fallback || extensions.iter().any(|(kind, _)| matches!(*kind, MAX_FRAGMENT_LENGTH | EARLY_DATA)))
}

/// Returns the signature schemes that the ClientHello in `record` offers.
pub fn signature_schemes(record: &[u8]) -> Option<Vec<u16>> {
    let hello = ClientHello::parse(Reader(record.get(RECORD_HEADER_BYTES..)?))?;
    let (_, data) = hello.extensions.into_iter().find(|(kind, _)| *kind == SIGNATURE_ALGORITHMS)?;
    let (schemes, _) = Reader(data).vector(2)?.as_chunks();
    Some(schemes.iter().copied().map(u16::from_be_bytes).collect())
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

struct ClientHello<'a> {
    suites: &'a [u8],
    /// The type and data of each extension.
    extensions: Vec<(usize, &'a [u8])>,
}

impl<'a> ClientHello<'a> {
    fn parse(mut message: Reader<'a>) -> Option<Self> {
        message.bytes(1)?; // type
        let mut hello = Reader(message.vector(3)?);
        hello.bytes(VERSION_AND_RANDOM_BYTES)?;
        hello.vector(1)?; // session id
        let suites = hello.vector(2)?;
        hello.vector(1)?; // compression methods
        let mut list = Reader(hello.vector(2)?);
        let mut extensions = Vec::new();
        while !list.0.is_empty() {
            extensions.push((list.number(2)?, list.vector(2)?));
        }
        Some(Self { suites, extensions })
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
