//! Gives the same random numbers to programs that ask the kernel directly, past libc's `getrandom`,
//! which madsim replaces. The crates `getrandom` 0.2 and `rand` 0.8 do that.

use std::ffi::{c_char, c_long, c_void};
use std::sync::OnceLock;

type Syscall =
    unsafe extern "C" fn(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long;

const GETRANDOM: c_long = if cfg!(target_arch = "x86_64") { 318 } else { 278 };

unsafe extern "C" {
    fn dlsym(handle: *mut c_void, symbol: *const c_char) -> *mut c_void;
    fn getrandom(buffer: *mut c_void, length: usize, flags: u32) -> isize;
}

#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    static LIBC: OnceLock<Syscall> = OnceLock::new();
    if number == GETRANDOM {
        // SAFETY: the same arguments, for the same call.
        return unsafe { getrandom(a as *mut c_void, b as usize, c as u32) as c_long };
    }
    let libc = LIBC.get_or_init(|| {
        /// `RTLD_NEXT`: the definition after this one.
        const NEXT: *mut c_void = -1_isize as *mut c_void;
        // SAFETY: libc has a function of this name and type; it takes up to six arguments after the
        // number.
        unsafe { std::mem::transmute::<*mut c_void, Syscall>(dlsym(NEXT, c"syscall".as_ptr())) }
    });
    // SAFETY: the caller's own arguments.
    unsafe { libc(number, a, b, c, d, e, f) }
}
