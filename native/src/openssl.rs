//! Safe wrappers of the OpenSSL that Node.js exports to addons. Nothing is linked: the symbols resolve at
//! load time, so certificates are judged by the same code as under Node's TLS.
//!
//! SAFETY, for the whole file: an `Owned` is non-null and freed once, and every pointer passed to OpenSSL
//! belongs to an `Owned` or a slice that outlives its use.

use std::ffi::{CStr, c_char, c_int, c_long, c_uint, c_ulong, c_void};
use std::ptr::{null, null_mut};
use std::sync::{Once, PoisonError, RwLock, RwLockReadGuard};
use std::{iter, mem, slice};

use rustls::pki_types::CertificateDer;

const X509_V_FLAG_CRL_CHECK: c_ulong = 0x4;
const X509_V_FLAG_CRL_CHECK_ALL: c_ulong = 0x8;
const RSA_PKCS1_PSS_PADDING: c_int = 6;
const RSA_PSS_SALTLEN_DIGEST: c_int = -1;

type Ptr = *mut c_void;
type Name = *const c_char;

unsafe extern "C" {
    safe fn OPENSSL_version_major() -> c_uint;
    safe fn OPENSSL_version_minor() -> c_uint;
    safe fn ERR_clear_error();
    fn OPENSSL_sk_new_null() -> Ptr;
    fn OPENSSL_sk_push(stack: Ptr, item: Ptr) -> c_int;
    fn OPENSSL_sk_free(stack: Ptr);
    fn BIO_new_mem_buf(bytes: *const u8, length: c_int) -> Ptr;
    fn BIO_s_mem() -> Ptr;
    fn BIO_new(method: Ptr) -> Ptr;
    fn BIO_read_ex(bio: Ptr, out: *mut u8, size: usize, length: &mut usize) -> c_int;
    fn BIO_vfree(bio: Ptr);
    fn PEM_read_bio_X509_AUX(bio: Ptr, out: Ptr, callback: Ptr, password: Name) -> Ptr;
    fn PEM_read_bio_X509_CRL(bio: Ptr, out: Ptr, callback: Ptr, password: Name) -> Ptr;

    fn TLS_method() -> Ptr;
    fn SSL_CTX_new(method: Ptr) -> Ptr;
    fn SSL_CTX_get_security_level(context: Ptr) -> c_int;
    fn SSL_CTX_free(context: Ptr);
    fn SSL_new(context: Ptr) -> Ptr;
    fn SSL_set_bio(ssl: Ptr, input: Ptr, output: Ptr);
    fn SSL_connect(ssl: Ptr) -> c_int;
    fn SSL_free(ssl: Ptr);

    fn d2i_X509(out: Ptr, cursor: &mut *const u8, length: c_long) -> Ptr;
    fn X509_get_pubkey(certificate: Ptr) -> Ptr;
    fn X509_get_subject_name(certificate: Ptr) -> Ptr;
    fn X509_NAME_get0_der(name: Ptr, der: &mut *const u8, length: &mut usize) -> c_int;
    fn X509_free(certificate: Ptr);
    fn X509_CRL_free(crl: Ptr);
    fn X509_STORE_new() -> Ptr;
    fn X509_STORE_add_cert(store: Ptr, certificate: Ptr) -> c_int;
    fn X509_STORE_add_crl(store: Ptr, crl: Ptr) -> c_int;
    fn X509_STORE_set_flags(store: Ptr, flags: c_ulong) -> c_int;
    fn X509_STORE_free(store: Ptr);
    fn X509_STORE_CTX_new() -> Ptr;
    fn X509_STORE_CTX_init(context: Ptr, store: Ptr, leaf: Ptr, untrusted: Ptr) -> c_int;
    fn X509_STORE_CTX_set_default(context: Ptr, purpose: Name) -> c_int;
    fn X509_STORE_CTX_set_verify_cb(context: Ptr, callback: extern "C" fn(c_int, Ptr) -> c_int);
    fn X509_STORE_CTX_get0_param(context: Ptr) -> Ptr;
    fn X509_STORE_CTX_get_error(context: Ptr) -> c_int;
    fn X509_STORE_CTX_free(context: Ptr);
    fn X509_VERIFY_PARAM_set_auth_level(parameters: Ptr, level: c_int);
    fn X509_verify_cert_error_string(code: c_long) -> Name;
    fn X509_verify_cert(context: Ptr) -> c_int;

    fn EVP_PKEY_new_raw_public_key_ex(lib: Ptr, kind: Name, query: Name, key: *const u8, len: usize) -> Ptr;
    fn EVP_PKEY_is_a(key: Ptr, kind: Name) -> c_int;
    fn EVP_PKEY_get_group_name(key: Ptr, name: *mut u8, size: usize, length: &mut usize) -> c_int;
    fn EVP_PKEY_free(key: Ptr);
    fn EVP_PKEY_CTX_new_from_pkey(lib: Ptr, key: Ptr, query: Name) -> Ptr;
    fn EVP_PKEY_CTX_set_rsa_padding(context: Ptr, padding: c_int) -> c_int;
    fn EVP_PKEY_CTX_set_rsa_pss_saltlen(context: Ptr, length: c_int) -> c_int;
    fn EVP_PKEY_CTX_free(context: Ptr);
    fn EVP_PKEY_encapsulate_init(context: Ptr, parameters: Ptr) -> c_int;
    fn EVP_PKEY_encapsulate(
        context: Ptr,
        share: *mut u8,
        share_length: &mut usize,
        secret: *mut u8,
        secret_length: &mut usize,
    ) -> c_int;
    fn EVP_MD_CTX_new() -> Ptr;
    fn EVP_MD_CTX_free(context: Ptr);
    fn EVP_DigestVerifyInit_ex(
        context: Ptr,
        key_context: &mut Ptr,
        digest: Name,
        lib: Ptr,
        query: Name,
        key: Ptr,
        parameters: Ptr,
    ) -> c_int;
    fn EVP_DigestVerify(context: Ptr, sig: *const u8, sig_len: usize, data: *const u8, len: usize) -> c_int;
}

pub fn version() -> (u32, u32) {
    (OPENSSL_version_major(), OPENSSL_version_minor())
}

/// OpenSSL frees its global state in an exit handler, so a thread must hold this guard while it uses OpenSSL.
pub fn delay_exit() -> RwLockReadGuard<'static, ()> {
    static IN_USE: RwLock<()> = RwLock::new(());
    static HANDLER: Once = Once::new();
    extern "C" fn lock_forever() {
        mem::forget(IN_USE.write());
    }
    // Exit handlers run in reverse order, so this one precedes OpenSSL's.
    HANDLER.call_once(|| _ = unsafe { libc::atexit(lock_forever) });
    IN_USE.read().unwrap_or_else(PoisonError::into_inner)
}

/// An OpenSSL object, and the function that frees it.
#[derive(Debug)]
struct Owned(Ptr, unsafe extern "C" fn(Ptr));

impl Drop for Owned {
    fn drop(&mut self) {
        unsafe { self.1(self.0) }
    }
}

fn own(pointer: Ptr, free: unsafe extern "C" fn(Ptr)) -> Option<Owned> {
    check((!pointer.is_null()).into()).map(|()| Owned(pointer, free))
}

/// After a failure it clears the thread's error queue, which Node's next call would mistake for its own.
fn check(result: c_int) -> Option<()> {
    if result <= 0 {
        ERR_clear_error();
    }
    (result > 0).then_some(())
}

/// The result must not outlive `pem`.
unsafe fn reader(pem: &str) -> Option<Owned> {
    own(unsafe { BIO_new_mem_buf(pem.as_ptr(), pem.len().try_into().ok()?) }, BIO_vfree)
}

pub struct Certificate(Owned);

impl Certificate {
    pub fn from_der(der: &[u8]) -> Option<Self> {
        let mut cursor = der.as_ptr();
        let certificate = own(unsafe { d2i_X509(null_mut(), &mut cursor, der.len() as c_long) }, X509_free)?;
        (cursor == der.as_ptr_range().end).then_some(Self(certificate))
    }

    /// Stops at the first damaged certificate, as Node.js does.
    pub fn all_from_pem(pem: &str) -> Vec<Self> {
        unsafe {
            let Some(bio) = reader(pem) else { return Vec::new() };
            let next = || own(PEM_read_bio_X509_AUX(bio.0, null_mut(), null_mut(), c"".as_ptr()), X509_free);
            iter::from_fn(next).map(Self).collect()
        }
    }

    /// The subject name in DER.
    pub fn subject(&self) -> Option<Vec<u8>> {
        let (mut der, mut length) = (null(), 0);
        unsafe {
            check(X509_NAME_get0_der(X509_get_subject_name(self.0.0), &mut der, &mut length))?;
            Some(slice::from_raw_parts(der, length).to_vec())
        }
    }

    pub fn public_key(&self) -> Option<PublicKey> {
        own(unsafe { X509_get_pubkey(self.0.0) }, EVP_PKEY_free).map(PublicKey)
    }
}

pub struct PublicKey(Owned);

impl PublicKey {
    pub fn is_a(&self, key_type: &CStr) -> bool {
        unsafe { EVP_PKEY_is_a(self.0.0, key_type.as_ptr()) == 1 }
    }

    pub fn is_on_curve(&self, curve: &str) -> bool {
        let (mut name, mut length) = ([0; 64], 0);
        let result = unsafe { EVP_PKEY_get_group_name(self.0.0, name.as_mut_ptr(), name.len(), &mut length) };
        check(result).is_some() && name.get(..length) == Some(curve.as_bytes())
    }

    pub fn verifies(&self, message: &[u8], signature: &[u8], digest: Option<&CStr>, is_pss: bool) -> bool {
        let (key, digest) = (self.0.0, digest.map_or(null(), CStr::as_ptr));
        let verify = || unsafe {
            let md = own(EVP_MD_CTX_new(), EVP_MD_CTX_free)?;
            let mut context = null_mut(); // owned by `md`
            check(EVP_DigestVerifyInit_ex(md.0, &mut context, digest, null_mut(), null(), key, null_mut()))?;
            if is_pss {
                check(EVP_PKEY_CTX_set_rsa_padding(context, RSA_PKCS1_PSS_PADDING))?;
                check(EVP_PKEY_CTX_set_rsa_pss_saltlen(context, RSA_PSS_SALTLEN_DIGEST))?;
            }
            check(EVP_DigestVerify(
                md.0,
                signature.as_ptr(),
                signature.len(),
                message.as_ptr(),
                message.len(),
            ))
        };
        verify().is_some()
    }
}

/// CAs and CRLs, set up as Node.js does for the `ca` and `crl` options.
#[derive(Debug)]
pub struct TrustStore {
    store: Owned,
    /// Determines which keys and digests are too weak. It differs between Node.js versions.
    security_level: c_int,
}

// SAFETY: OpenSSL locks a store internally, and this one is not modified after `new`.
unsafe impl Send for TrustStore {}
unsafe impl Sync for TrustStore {}

impl TrustStore {
    pub fn new(authorities: &[Certificate], crl_pems: &[String]) -> Option<Self> {
        unsafe {
            let store = own(X509_STORE_new(), X509_STORE_free)?;
            for Certificate(authority) in authorities {
                check(X509_STORE_add_cert(store.0, authority.0))?;
            }
            for pem in crl_pems {
                let bio = reader(pem)?;
                let crl =
                    own(PEM_read_bio_X509_CRL(bio.0, null_mut(), null_mut(), c"".as_ptr()), X509_CRL_free)?;
                check(X509_STORE_add_crl(store.0, crl.0))?;
                check(X509_STORE_set_flags(store.0, X509_V_FLAG_CRL_CHECK | X509_V_FLAG_CRL_CHECK_ALL))?;
            }
            let defaults = own(SSL_CTX_new(TLS_method()), SSL_CTX_free)?;
            Some(Self { store, security_level: SSL_CTX_get_security_level(defaults.0) })
        }
    }

    /// Returns 0 for a valid chain, an `X509_V_ERR` code for an invalid one, and `None` for a malformed one.
    pub fn verify_client(&self, chain: &[CertificateDer]) -> Option<i32> {
        /// Like Node.js, continues after an error, so that the last one is reported.
        extern "C" fn always_continue(_is_valid: c_int, _context: Ptr) -> c_int {
            1
        }
        let chain: Vec<_> = chain.iter().map(|der| Certificate::from_der(der)).collect::<Option<_>>()?;
        let Certificate(leaf) = chain.first()?;
        unsafe {
            let untrusted = own(OPENSSL_sk_new_null(), OPENSSL_sk_free)?;
            for Certificate(certificate) in &chain {
                check(OPENSSL_sk_push(untrusted.0, certificate.0))?;
            }
            let context = own(X509_STORE_CTX_new(), X509_STORE_CTX_free)?;
            check(X509_STORE_CTX_init(context.0, self.store.0, leaf.0, untrusted.0))?;
            X509_VERIFY_PARAM_set_auth_level(X509_STORE_CTX_get0_param(context.0), self.security_level);
            check(X509_STORE_CTX_set_default(context.0, c"ssl_client".as_ptr()))?;
            X509_STORE_CTX_set_verify_cb(context.0, always_continue);
            check(X509_verify_cert(context.0))?;
            ERR_clear_error();
            Some(X509_STORE_CTX_get_error(context.0))
        }
    }
}

/// Describes an `X509_V_ERR` code.
pub fn verify_reason(code: i32) -> String {
    unsafe { CStr::from_ptr(X509_verify_cert_error_string(code.into())) }.to_string_lossy().into_owned()
}

/// Returns OpenSSL's default ClientHello, which shows the algorithms that its version and configuration allow.
pub fn default_client_hello() -> Option<Vec<u8>> {
    unsafe {
        let context = own(SSL_CTX_new(TLS_method()), SSL_CTX_free)?;
        let client = own(SSL_new(context.0), SSL_free)?;
        let output = BIO_new(BIO_s_mem());
        SSL_set_bio(client.0, BIO_new(BIO_s_mem()), output); // takes ownership of both
        check(SSL_connect(client.0)); // stops to wait for a response
        let (mut hello, mut length) = (vec![0; 16 * 1024], 0);
        check(BIO_read_ex(output, hello.as_mut_ptr(), hello.len(), &mut length))?;
        hello.truncate(length);
        Some(hello)
    }
}

/// Runs a key encapsulation mechanism. Returns the share for the peer, and the shared secret.
pub fn encapsulate(algorithm: &CStr, peer_key: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (algorithm, length) = (algorithm.as_ptr(), peer_key.len());
    unsafe {
        let key = EVP_PKEY_new_raw_public_key_ex(null_mut(), algorithm, null(), peer_key.as_ptr(), length);
        let key = own(key, EVP_PKEY_free)?;
        let context = own(EVP_PKEY_CTX_new_from_pkey(null_mut(), key.0, null()), EVP_PKEY_CTX_free)?;
        check(EVP_PKEY_encapsulate_init(context.0, null_mut()))?;
        let (mut share_length, mut secret_length) = (0, 0);
        check(EVP_PKEY_encapsulate(
            context.0,
            null_mut(),
            &mut share_length,
            null_mut(),
            &mut secret_length,
        ))?;
        let (mut share, mut secret) = (vec![0; share_length], vec![0; secret_length]);
        let (share_out, secret_out) = (share.as_mut_ptr(), secret.as_mut_ptr());
        check(EVP_PKEY_encapsulate(context.0, share_out, &mut share_length, secret_out, &mut secret_length))?;
        Some((share, secret))
    }
}
