//! A listener's TLS configuration. A handshake keeps the configuration that it was submitted with.

use std::sync::{Arc, LazyLock};

use napi::bindgen_prelude::Buffer;
use napi::{Error, Result};
use napi_derive::napi;
use rustls::crypto::ring::{cipher_suite, kx_group, sign};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, SupportedKxGroup};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ProtocolVersion, ServerConfig, SupportedCipherSuite, Tls12CipherSuite};

use crate::client_auth::ClientAuth;
use crate::first_flights::{ClientHello, OPENSSL_HELLO};
use crate::post_quantum::X25519MlKem768;
use crate::tickets::Tickets;

#[napi(object, object_to_js = false)]
pub struct ContextOptions {
    pub chain: Vec<Buffer>,
    pub key: Buffer,
    pub client_ca: Option<String>,
    pub crls: Vec<String>,
    pub requires_certificate: bool,
    pub alpn_protocol: Option<String>,
}

/// rustls selects a group without regard to the client's key shares, so each group has its own configuration.
#[derive(Clone)]
struct GroupConfig {
    group: &'static dyn SupportedKxGroup,
    config: Arc<ServerConfig>,
}

#[napi]
#[derive(Clone)]
pub struct Context {
    /// In order of preference.
    configs: Vec<GroupConfig>,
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
        let identity = Arc::new(SingleCertAndKey::from(identity));
        let mut configs = Vec::new();
        for &group in &PROVIDER.kx_groups {
            let provider = CryptoProvider { kx_groups: vec![group], ..PROVIDER.clone() };
            let builder = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_safe_default_protocol_versions()
                .map_err(|error| Error::from_reason(error.to_string()))?;
            let builder = match &client_auth {
                Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
                None => builder.with_no_client_auth(),
            };
            let mut config = builder.with_cert_resolver(identity.clone());
            config.ignore_client_order = true;
            config.alpn_protocols = options.alpn_protocol.iter().map(|name| name.as_bytes().into()).collect();
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 1;
            configs.push(GroupConfig { group, config: Arc::new(config) });
        }
        Ok(Self { configs, client_auth })
    }

    #[napi(catch_unwind)]
    pub fn set_ticket_keys(&mut self, keys: &[u8]) {
        let tickets = Arc::new(Tickets::new(keys));
        for GroupConfig { config, .. } in &mut self.configs {
            Arc::make_mut(config).ticketer = tickets.clone();
        }
    }
}

impl Context {
    /// The configuration of a connection whose ClientHello has not arrived yet.
    pub fn initial_config(&self) -> Arc<ServerConfig> {
        self.configs[0].config.clone()
    }

    /// Returns `None` if Node's TLS must serve the client.
    pub fn config_for(&self, hello: &ClientHello) -> Option<Arc<ServerConfig>> {
        if hello.has_ignored_feature() {
            return None;
        }
        if !hello.offers_tls13() {
            return self.preferred(&hello.groups(), ProtocolVersion::TLSv1_2);
        }
        let shares = hello.key_share_groups();
        let mut config = match self.preferred(&shares, ProtocolVersion::TLSv1_3) {
            Some(config) => config,
            None if OPENSSL_HELLO.groups().iter().any(|group| shares.contains(group)) => return None,
            None => self.preferred(&hello.groups(), ProtocolVersion::TLSv1_3)?,
        };
        // The nonce of a rustls ticket has 32 bytes, and wolfSSL fails on one with more than 8.
        if hello.may_be_wolfssl() {
            Arc::make_mut(&mut config).send_tls13_tickets = 0;
        }
        Some(config)
    }

    fn preferred(&self, offered: &[u16], version: ProtocolVersion) -> Option<Arc<ServerConfig>> {
        let found = self.configs.iter().find(|GroupConfig { group, .. }| {
            group.usable_for_version(version) && offered.contains(&group.name().into())
        });
        Some(found?.config.clone())
    }
}

static PROVIDER: LazyLock<CryptoProvider> = LazyLock::new(provider);

/// The cipher suites are in Node's order of preference, and the groups in that of `key-exchange.ts`.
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
    provider.kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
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
