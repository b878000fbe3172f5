//! Watches one descriptor on Node's event loop, through the libuv that Node.js exports.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::os::fd::RawFd;
use std::ptr::{null, null_mut};

use napi::bindgen_prelude::Function;
use napi::{Env, JsValue, Result, check_status, sys};

const UV_POLL: c_int = 8;
const UV_READABLE: c_int = 1;

type Handle = *mut c_void;

unsafe extern "C" {
    fn uv_handle_size(kind: c_int) -> usize;
    fn uv_handle_get_data(handle: Handle) -> *mut c_void;
    fn uv_handle_set_data(handle: Handle, data: *mut c_void);
    fn uv_poll_init(event_loop: *mut c_void, handle: Handle, fd: c_int) -> c_int;
    fn uv_poll_start(handle: Handle, events: c_int, callback: extern "C" fn(Handle, c_int, c_int)) -> c_int;
    fn uv_ref(handle: Handle);
    fn uv_unref(handle: Handle);
    fn uv_close(handle: Handle, callback: extern "C" fn(Handle));
    fn uv_err_name_r(error: c_int, buffer: *mut c_char, length: usize) -> *const c_char;
}

struct Callback {
    env: sys::napi_env,
    function: sys::napi_ref,
}

/// Calls a function in every event loop turn in which the descriptor is readable, until the JavaScript
/// environment exits. The descriptor must stay open until then.
pub struct Watcher(Handle);

impl Watcher {
    pub fn start(env: &Env, fd: RawFd, on_ready: Function<(), ()>) -> Result<Self> {
        let event_loop = env.get_uv_event_loop()?;
        let mut callback = Box::new(Callback { env: env.raw(), function: null_mut() });
        // SAFETY: this is the event loop's thread. The handle and its data live until `on_closed`.
        unsafe {
            check_status!(sys::napi_create_reference(env.raw(), on_ready.raw(), 1, &mut callback.function))?;
            let handle = libc::malloc(uv_handle_size(UV_POLL));
            if handle.is_null() || uv_poll_init(event_loop.cast(), handle, fd) != 0 {
                libc::free(handle);
                return Err(napi::Error::from_reason("cannot register with the event loop"));
            }
            uv_handle_set_data(handle, Box::into_raw(callback).cast());
            uv_poll_start(handle, UV_READABLE, on_readable);
            uv_unref(handle);
            env.add_env_cleanup_hook(handle, |handle| uv_close(handle, on_closed))?;
            Ok(Self(handle))
        }
    }

    /// A referenced watcher keeps the event loop running.
    pub fn set_referenced(&self, is_referenced: bool) {
        // SAFETY: the handle is open while JavaScript can run.
        unsafe { if is_referenced { uv_ref(self.0) } else { uv_unref(self.0) } }
    }
}

extern "C" fn on_readable(handle: Handle, _status: c_int, _events: c_int) {
    // SAFETY: libuv calls this on the environment's thread, with the handle that `start` set up.
    unsafe {
        let Callback { env, function } = *uv_handle_get_data(handle).cast::<Callback>();
        let (mut scope, mut callee, mut result) = (null_mut(), null_mut(), null_mut());
        sys::napi_open_handle_scope(env, &mut scope);
        sys::napi_get_reference_value(env, function, &mut callee);
        // Unlike a plain call, this also runs the microtasks.
        let status = sys::napi_make_callback(env, null_mut(), callee, callee, 0, null(), &mut result);
        if status == sys::Status::napi_pending_exception {
            sys::napi_get_and_clear_last_exception(env, &mut result);
            sys::napi_fatal_exception(env, result);
        }
        sys::napi_close_handle_scope(env, scope);
    }
}

extern "C" fn on_closed(handle: Handle) {
    // SAFETY: `start` allocated both, and libuv is done with the handle.
    unsafe {
        drop(Box::from_raw(uv_handle_get_data(handle).cast::<Callback>()));
        libc::free(handle);
    }
}

/// Returns Node's name for a system error, such as `ECONNRESET`.
pub fn error_code(error: &io::Error) -> String {
    let Some(errno) = error.raw_os_error() else { return error.to_string() };
    let mut name = [0; 40];
    // SAFETY: libuv writes a terminated string of at most the given length, and returns the buffer.
    unsafe { CStr::from_ptr(uv_err_name_r(-errno, name.as_mut_ptr(), name.len())) }.to_string_lossy().into()
}
