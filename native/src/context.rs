//! A listener's TLS configuration. A handshake keeps the configuration that it was submitted with.

use std::sync::{Arc, LazyLock};

use napi::bindgen_prelude::Buffer;
use napi::{Error, Result};
use napi_derive::napi;
use rustls::crypto::ring::{cipher_suite, sign};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, SupportedCipherSuite, Tls12CipherSuite};

use crate::client_auth::ClientAuth;
use crate::post_quantum::X25519MlKem768;
use crate::tickets::Tickets;

#[napi(object, object_to_js = false)]
pub struct ContextOptions {
    pub chain: Vec<Buffer>,
    pub key: Buffer,
    pub client_ca: Option<String>,
    pub crls: Vec<String>,
    pub requires_certificate: bool,
}

#[napi]
pub struct Context {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) client_auth: Option<Arc<ClientAuth>>,
}

#[napi]
impl Context {
    #[napi(constructor, catch_unwind)]
    pub fn new(options: ContextOptions) -> Result<Self> {
        let key = sign::any_supported_type(&PrivateKeyDer::Pkcs8(options.key[..].into())).map_err(|_| {
            Error::from_reason(
                "the server key is not an ordinary RSA (2048, 3072, 4096), P-256, P-384 or Ed25519 key",
            )
        })?;
        // Unlike `with_single_cert`, this does not parse the certificate, so X.509 v1 works.
        let identity = CertifiedKey::new(options.chain.iter().map(|der| der.to_vec().into()).collect(), key);
        let client_auth = options
            .client_ca
            .map(|ca| ClientAuth::new(&ca, &options.crls, options.requires_certificate).map(Arc::new))
            .transpose()
            .map_err(Error::from_reason)?;
        let builder = ServerConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::from_reason(error.to_string()))?;
        let builder = match &client_auth {
            Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        config.ignore_client_order = true;
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 1;
        Ok(Self { config: Arc::new(config), client_auth })
    }

    #[napi(catch_unwind)]
    pub fn set_ticket_keys(&mut self, keys: &[u8]) {
        Arc::make_mut(&mut self.config).ticketer = Arc::new(Tickets::new(keys));
    }
}

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| Arc::new(provider()));

/// The cipher suites are in Node's order of preference.
fn provider() -> CryptoProvider {
    #[expect(deprecated, reason = "only for its lack of a post-quantum key exchange, which is added below")]
    let mut provider = rustls::crypto::ring::default_provider();
    provider.cipher_suites = [
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
        cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
        cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
        cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ]
    .map(without_record_limit)
    .into();
    if X25519MlKem768::is_available() {
        provider.kx_groups.insert(0, &X25519MlKem768);
    }
    provider
}

/// TLS 1.2 cannot update its keys, so rustls closes a connection after 2^24 records, however small: within
/// hours for a busy subscriber. OpenSSL has no such limit.
fn without_record_limit(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let SupportedCipherSuite::Tls12(tls12) = suite else { return suite };
    let common = CipherSuiteCommon { confidentiality_limit: u64::MAX, ..tls12.common };
    SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*tls12 })))
}
