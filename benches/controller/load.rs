//! Builds and runs `load.c`, with the libslurm of each release.

use std::path::Path;
use std::process::Command;

use flurm_tests::client::{cache, repository};
use flurm_tests::{Client, Release};

use crate::command::succeed;

/// The clients' own library has the API of libslurm, and is in every side root.
const COMPILE: &str = r#"lib="$(echo /usr/lib/*/slurm-wlm)"
    cc -O2 -o "$0" load.c -L"$lib" -Wl,-rpath,"$lib" -lslurmfull"#;

/// The outcome of a series of requests.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    pub(crate) calls: f64,
    pub(crate) failed: f64,
    pub(crate) elapsed_s: f64,
    pub(crate) longest_s: f64,
    pub(crate) client_cpu_s: f64,
}

fn program(release: Release) -> String {
    format!("./load-{}", release.number())
}

/// The words that run the program on this machine. That of a side root needs the root's dynamic
/// loader and libraries, like its clients.
fn command_line(release: Release) -> Vec<String> {
    let Some(root) = release.root() else { return vec![program(release)] };
    let root = root.display();
    let libraries = format!("{root}/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    vec![
        format!("{root}/host/loader/sbatch"),
        "--library-path".into(),
        format!("{libraries}/slurm-wlm:{libraries}"),
        "--preload".into(),
        format!("{root}/host/plugin_dir.so"),
        program(release),
    ]
}

/// Compiles the program into the clients' working directory.
pub(crate) fn build(directory: &Path, release: Release) -> Result<(), String> {
    std::fs::write(directory.join("load.c"), include_str!("load.c")).expect("write load.c");
    let mut command = Command::new("env");
    if release != Release::V22_05 {
        // Only this side root has a compiler and Slurm's headers.
        let root = cache().join(format!("side-{}-testsuite", release.number()));
        command.arg(repository().join("ci/side-root")).arg("--run").arg(root);
    }
    command.args(["sh", "-c", COMPILE, &program(release)]).current_dir(directory);
    let is_built = command.status().is_ok_and(|status| status.success());
    is_built.then_some(()).ok_or(format!("could not compile load.c for {}", release.number()))
}

/// Sends `calls` requests from `clients` processes; `load.c` describes the arguments.
pub(crate) fn send(
    client: &Client,
    request: &str,
    [clients, calls, argument]: [u32; 3],
) -> Result<Load, String> {
    let mut words = command_line(client.of_release());
    words.push(request.to_owned());
    words.extend([clients, calls, argument].map(|number| number.to_string()));
    let arguments: Vec<&str> = words[1..].iter().map(String::as_str).collect();
    let ran = succeed(client, &words[0], &arguments)?;
    eprint!("{}", ran.err);
    let numbers: Vec<f64> = ran.out.split_whitespace().flat_map(str::parse).collect();
    let [calls, failed, elapsed_s, longest_s, client_cpu_s] = numbers[..] else {
        return Err(format!("load.c printed {:?}", ran.out));
    };
    Ok(Load { calls, failed, elapsed_s, longest_s, client_cpu_s })
}
