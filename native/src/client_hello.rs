//! Screens a connection's first record for features that OpenSSL honours and rustls would silently ignore.

const HANDSHAKE_RECORD: u8 = 22;
const RECORD_BYTES_MAX: usize = 16 * 1024;
const VERSION_AND_RANDOM_BYTES: usize = 34;
/// The pseudo cipher suite of RFC 7507.
const FALLBACK_SCSV: &[u8] = &[0x56, 0];
const MAX_FRAGMENT_LENGTH: usize = 1;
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

/// Returns `None` if the message is malformed.
fn has_ignored_feature(mut message: Reader) -> Option<bool> {
    message.bytes(1)?; // type
    let mut hello = Reader(message.vector(3)?);
    hello.bytes(VERSION_AND_RANDOM_BYTES)?;
    hello.vector(1)?; // session id
    let mut is_found = hello.vector(2)?.chunks(2).any(|suite| suite == FALLBACK_SCSV);
    hello.vector(1)?; // compression methods
    let mut extensions = Reader(hello.vector(2)?);
    while !extensions.0.is_empty() {
        is_found |= matches!(extensions.number(2)?, MAX_FRAGMENT_LENGTH | EARLY_DATA);
        extensions.vector(2)?;
    }
    Some(is_found)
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
