//! Loads the C math library on first use. Loading it takes about 5 % of a `get`, which never calls it.
//!
//! Each function here forwards to the library's function of the same name. If the program calls one
//! that is not listed, the linker adds the library again, and only the saving is lost.
#![expect(unsafe_code, reason = "calls the dynamic loader")]

use std::ffi::{c_int, c_void};
use std::sync::LazyLock;

/// Loads the library unless it is loaded, and returns its handle.
pub(crate) fn load() -> *mut c_void {
    // SAFETY: the name ends with a null byte, and this library may be loaded at any time.
    let library = unsafe { libc::dlopen(c"libm.so.6".as_ptr(), libc::RTLD_LAZY) };
    assert!(!library.is_null(), "could not load libm.so.6");
    library
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $kind:ty),+);)+) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $kind),+) -> f64 {
            type Function = unsafe extern "C" fn($($kind),+) -> f64;
            // SAFETY: the name ends with a null byte, and C defines the function with this type.
            static FUNCTION: LazyLock<Function> = LazyLock::new(|| unsafe {
                let address = libc::dlsym(load(), concat!(stringify!($name), "\0").as_ptr().cast());
                std::mem::transmute::<*mut c_void, Option<Function>>(address).expect("libm has every function of C")
            });
            // SAFETY: the caller meets the requirements of the C function.
            unsafe { FUNCTION($($argument),+) }
        }
    )+};
}

forward! {
    acos(x: f64);
    asin(x: f64);
    atan(x: f64);
    cos(x: f64);
    cosh(x: f64);
    exp(x: f64);
    log(x: f64);
    log10(x: f64);
    log2(x: f64);
    sin(x: f64);
    sinh(x: f64);
    tan(x: f64);
    tanh(x: f64);
    atan2(y: f64, x: f64);
    pow(base: f64, exponent: f64);
    frexp(x: f64, exponent: *mut c_int);
    ldexp(x: f64, exponent: c_int);
    modf(x: f64, whole: *mut f64);
}
