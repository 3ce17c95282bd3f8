//! Makes `flurmstepd` export the functions that SPANK plugins expect from slurmstepd.

use std::path::PathBuf;

const VARIADIC: &str = "spank_variadic.c";

/// The functions of `spank.h`. `flurm-rt-tokio` defines those that [`VARIADIC`] does not.
const EXPORTED: [&str; 22] = [
    "slurm_debug",
    "slurm_debug2",
    "slurm_debug3",
    "slurm_error",
    "slurm_fatal",
    "slurm_info",
    "slurm_spank_log",
    "slurm_verbose",
    "spank_context",
    "spank_get_item",
    "spank_getenv",
    "spank_job_control_getenv",
    "spank_job_control_setenv",
    "spank_job_control_unsetenv",
    "spank_option_getopt",
    "spank_option_register",
    "spank_prepend_task_argv",
    "spank_remote",
    "spank_setenv",
    "spank_strerror",
    "spank_symbol_supported",
    "spank_unsetenv",
];
/// The Rust functions that [`VARIADIC`] calls.
const CALLED: [&str; 2] = ["flurm_spank_get_item", "flurm_spank_log"];

fn main() {
    println!("cargo::rerun-if-changed={VARIADIC}");
    let link = |argument: String| println!("cargo::rustc-link-arg-bin=flurmstepd={argument}");
    for object in cc::Build::new().file(VARIADIC).compile_intermediates() {
        link(object.display().to_string());
    }
    // No Rust code refers to them, so the linker would drop them.
    for name in EXPORTED.iter().chain(&CALLED) {
        link(format!("-Wl,--undefined={name}"));
    }
    let list = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it")).join("exported");
    std::fs::write(&list, format!("{{ {}; }};\n", EXPORTED.join("; "))).expect("write the list");
    link(format!("-Wl,--dynamic-list={}", list.display()));
}
