//! The daemons' panic hook.

use std::panic::PanicHookInfo;

/// Logs every panic, and aborts the process unless the panic is [contained](flurm_base::panics).
pub(crate) fn install() {
    std::panic::set_hook(Box::new(on_panic));
}

fn on_panic(panic: &PanicHookInfo<'_>) {
    if flurm_base::panics::is_contained() {
        // No backtrace: a client can repeat the request, and resolving one is slow.
        tracing::error!(target: "flurm", "internal error: {panic}");
        return;
    }
    let trace = std::backtrace::Backtrace::force_capture();
    tracing::error!(target: "flurm", "fatal: {panic}");
    for frame in trace.to_string().lines() {
        tracing::error!(target: "flurm", "{frame}");
    }
    std::process::abort();
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    const IN_CHILD: &str = "FLURM_TEST_PANIC_HOOK";

    /// The hook is global, so the test runs itself again in a process of its own.
    #[test]
    fn only_a_panic_outside_containment_aborts() {
        if std::env::var_os(IN_CHILD).is_some() {
            let no_core = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
            rustix::process::setrlimit(rustix::process::Resource::Core, no_core).unwrap();
            super::install();
            println!("{:?}", flurm_base::panics::contain::<()>(|| panic!("in a view")));
            panic!("in apply");
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--nocapture", "only_a_panic_outside_containment_aborts"]).env(IN_CHILD, "1");
        let output = child.output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("Err(Panic(\"in a view\"))"));
        assert_eq!(output.status.signal(), Some(rustix::process::Signal::ABORT.as_raw()));
    }
}
