//! Makes `flurmstepd` export the functions that SPANK plugins expect from slurmstepd.

use std::path::PathBuf;

/// The functions of `spank.h`, which `flurm-rt-tokio` defines.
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

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let link = |argument: String| println!("cargo::rustc-link-arg-bin=flurmstepd={argument}");
    // No Rust code refers to them, so the linker would drop them.
    for name in EXPORTED {
        link(format!("-Wl,--undefined={name}"));
    }
    let list = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it")).join("exported");
    std::fs::write(&list, format!("{{ {}; }};\n", EXPORTED.join("; "))).expect("write the list");
    link(format!("-Wl,--dynamic-list={}", list.display()));
}
