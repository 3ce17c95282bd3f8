//! Has the linker lead every call of the C library's clocks, entropy and thread creation through a
//! tripwire (`tripwires.rs`). Defining these symbols would not do: madsim defines some of them, too.

const WRAPPED: [&str; 6] =
    ["getrandom", "getentropy", "clock_gettime", "gettimeofday", "time", "pthread_create"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for symbol in WRAPPED {
        println!("cargo::rustc-link-arg-bins=-Wl,--wrap={symbol}");
    }
}
