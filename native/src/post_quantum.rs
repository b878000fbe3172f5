//! The hybrid key exchange that Node's TLS prefers. ring lacks it, so OpenSSL computes it.

use rustls::crypto::{ActiveKeyExchange, CompletedKeyExchange, SupportedKxGroup};
use rustls::{Error, NamedGroup, PeerMisbehaved, ProtocolVersion};

use crate::openssl;

#[derive(Debug)]
pub struct X25519MlKem768;

impl X25519MlKem768 {
    pub fn is_available() -> bool {
        openssl::version() >= (3, 5)
    }
}

impl SupportedKxGroup for X25519MlKem768 {
    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }

    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Err(Error::General("a TLS 1.3 server never starts a key exchange".into()))
    }

    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        let (pub_key, secret) =
            openssl::encapsulate(c"X25519MLKEM768", client_share).ok_or(PeerMisbehaved::InvalidKeyShare)?;
        Ok(CompletedKeyExchange { group: self.name(), pub_key, secret: secret.into() })
    }
}
