//! Client certificates. OpenSSL verifies them, because rustls refuses X.509 v1 and several key types.
//!
//! As with Node's TLS, the handshake proves only that the client has the certificate's key. The chain is
//! verified afterwards (`Handshake::verify_client`), and the listener acts on the result.

use std::ffi::CStr;
use std::sync::LazyLock;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme,
};

use crate::first_flights::OPENSSL_HELLO;
use crate::openssl::{Certificate, TrustStore};
use Algorithm::{Ecdsa, Legacy, Pss, Pure};

/// The CA names must fit into the 64 KiB of a CertificateRequest's extensions.
const CA_NAME_BYTES_MAX: usize = 65_000;
const TLS12_CURVES: [&str; 3] = ["prime256v1", "secp384r1", "secp521r1"];

/// A signature algorithm, with OpenSSL's names for the curve or key type, and for the digest.
#[derive(Clone, Copy)]
enum Algorithm {
    Ecdsa(&'static str, &'static CStr),
    Pss(&'static CStr, &'static CStr),
    /// Signs the message itself, without a digest.
    Pure(&'static CStr),
    /// Not allowed in TLS 1.3.
    Legacy(&'static CStr, &'static CStr),
}

/// The signature schemes of OpenSSL 3.0, without SHA-1.
const SCHEMES: &[(u16, Algorithm)] = &[
    (0x0403, Ecdsa("prime256v1", c"SHA256")),
    (0x0503, Ecdsa("secp384r1", c"SHA384")),
    (0x0603, Ecdsa("secp521r1", c"SHA512")),
    (0x0807, Pure(c"ED25519")),
    (0x0808, Pure(c"ED448")),
    (0x0809, Pss(c"RSA-PSS", c"SHA256")),
    (0x080a, Pss(c"RSA-PSS", c"SHA384")),
    (0x080b, Pss(c"RSA-PSS", c"SHA512")),
    (0x0804, Pss(c"RSA", c"SHA256")),
    (0x0805, Pss(c"RSA", c"SHA384")),
    (0x0806, Pss(c"RSA", c"SHA512")),
    (0x0401, Legacy(c"RSA", c"SHA256")),
    (0x0501, Legacy(c"RSA", c"SHA384")),
    (0x0601, Legacy(c"RSA", c"SHA512")),
    (0x0303, Legacy(c"EC", c"SHA224")),
    (0x0301, Legacy(c"RSA", c"SHA224")),
    (0x0302, Legacy(c"DSA", c"SHA224")),
    (0x0402, Legacy(c"DSA", c"SHA256")),
    (0x0502, Legacy(c"DSA", c"SHA384")),
    (0x0602, Legacy(c"DSA", c"SHA512")),
];

/// Later additions, which TLS 1.2 does not allow.
const TLS13_SCHEMES: &[(u16, Algorithm)] = &[
    (0x081a, Ecdsa("brainpoolP256r1", c"SHA256")),
    (0x081b, Ecdsa("brainpoolP384r1", c"SHA384")),
    (0x081c, Ecdsa("brainpoolP512r1", c"SHA512")),
    (0x0904, Pure(c"ML-DSA-44")),
    (0x0905, Pure(c"ML-DSA-65")),
    (0x0906, Pure(c"ML-DSA-87")),
];

/// The schemes that this OpenSSL and its configuration enable.
static ENABLED: LazyLock<Vec<u16>> = LazyLock::new(|| OPENSSL_HELLO.signature_schemes());

fn schemes(is_tls13: bool) -> impl Iterator<Item = (SignatureScheme, Algorithm)> {
    let known = SCHEMES.iter().chain(if is_tls13 { TLS13_SCHEMES } else { &[] });
    known.filter(|(code, _)| ENABLED.contains(code)).map(|&(code, algorithm)| (code.into(), algorithm))
}

#[derive(Debug)]
pub struct ClientAuth {
    pub store: TrustStore,
    ca_names: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientAuth {
    pub fn new(ca_pem: &str, crl_pems: &[String], is_required: bool) -> Result<Self, &'static str> {
        let authorities = Certificate::all_from_pem(ca_pem);
        if ENABLED.is_empty() {
            return Err("OpenSSL's signature algorithms are unknown");
        }
        // Over TLS 1.2, rustls cannot request client keys of these types, which such a CA is likely to certify.
        if authorities
            .iter()
            .filter_map(Certificate::public_key)
            .any(|key| key.is_a(c"RSA-PSS") || key.is_a(c"DSA"))
        {
            return Err("a CA in tls.clientCaFile has an RSA-PSS or DSA key");
        }
        let store = TrustStore::new(&authorities, crl_pems).ok_or("OpenSSL cannot load the CAs or CRLs")?;
        let names: Vec<_> = authorities.iter().filter_map(Certificate::subject).collect();
        if names.iter().map(|name| 2 + name.len()).sum::<usize>() > CA_NAME_BYTES_MAX {
            return Err("tls.clientCaFile has too many certificates");
        }
        Ok(Self { store, ca_names: names.into_iter().map(Into::into).collect(), is_required })
    }
}

type Verdict = Result<HandshakeSignatureValid, Error>;

impl ClientCertVerifier for ClientAuth {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.ca_names
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes(true).map(|(scheme, _)| scheme).collect()
    }

    /// Deferred to `Handshake::verify_client`.
    fn verify_client_cert(
        &self,
        _: &CertificateDer,
        _: &[CertificateDer],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        verify_signature(message, der, signed, false)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        verify_signature(message, der, signed, true)
    }
}

fn verify_signature(message: &[u8], der: &[u8], signed: &DigitallySignedStruct, is_tls13: bool) -> Verdict {
    let key =
        Certificate::from_der(der).and_then(|leaf| leaf.public_key()).ok_or(CertificateError::BadEncoding)?;
    let (_, algorithm) = schemes(is_tls13)
        .find(|(scheme, _)| *scheme == signed.scheme)
        .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let (key_type, digest) = match algorithm {
        Ecdsa(_, digest) => (c"EC", Some(digest)),
        Pss(key_type, digest) | Legacy(key_type, digest) => (key_type, Some(digest)),
        Pure(key_type) => (key_type, None),
    };
    let is_allowed = match algorithm {
        Legacy(..) if is_tls13 => false,
        Ecdsa(curve, _) if is_tls13 => key.is_on_curve(curve),
        // In TLS 1.2 a scheme does not name the curve.
        _ => key_type != c"EC" || TLS12_CURVES.iter().any(|curve| key.is_on_curve(curve)),
    };
    if !is_allowed || !key.is_a(key_type) {
        return Err(Error::General("wrong signature type".into()));
    }
    let is_pss = matches!(algorithm, Pss(..));
    if key.verifies(message, signed.signature(), digest, is_pss) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}
