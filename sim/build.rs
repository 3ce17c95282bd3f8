//! Makes the linker route libc's clock, entropy and thread creation calls through `tripwires.rs`.
//! The symbols are wrapped rather than redefined because madsim defines some of them too.

const WRAPPED: [&str; 6] =
    ["getrandom", "getentropy", "clock_gettime", "gettimeofday", "time", "pthread_create"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for symbol in WRAPPED {
        println!("cargo::rustc-link-arg-bins=-Wl,--wrap={symbol}");
    }
}
