//! A node daemon touches users' paths only as the user, and keeps a job's files from other users.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use flurm_tests::conf::against_slurm;
use flurm_tests::selection::skip;
use flurm_tests::{Cluster, ClusterSpec};

use crate::{BOB, UNTIL_FINISHED, alice, ended, finish, first_text};

/// Writes a file of root, and creates its directory.
fn write(path: &Path, text: &str, mode: u32) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

#[test]
fn path_is_searched_as_the_user() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let work = cluster.work();
    let tool = |dir: &str, mode| {
        write(&work.join(dir).join("tool"), &format!("#!/bin/sh\necho {dir}\n"), mode);
    };
    fs::create_dir_all(work.join("directory/tool")).unwrap();
    tool("closed", 0o755);
    fs::set_permissions(work.join("closed"), fs::Permissions::from_mode(0o700)).unwrap();
    tool("for-root", 0o744);
    tool("usable", 0o755);
    let srun = |dirs: &str| {
        alice(&cluster).with("PATH", &format!("{dirs}:/usr/bin:/bin")).run("srun", &["tool"])
    };
    let absolute =
        ["directory", "closed", "usable"].map(|dir| work.join(dir).display().to_string());
    assert_eq!(srun(&absolute.join(":")).ok(), "usable\n");
    // Relative to the task's working directory.
    assert_eq!(srun("directory:usable").ok(), "usable\n");
    let denied = srun("for-root");
    assert!(denied.status == 13 && denied.err.contains("Permission denied"), "{denied:?}");
    // slurmstepd stops at a file that the user may not execute; a shell goes on.
    if !against_slurm() {
        assert_eq!(srun("for-root:usable").ok(), "usable\n");
    }
}

#[test]
fn a_missing_interpreter_is_named_only_to_a_user_who_can_read_the_script() {
    let cluster = Cluster::start(&ClusterSpec::small());
    write(&cluster.work().join("bin/open"), "#!/no/such/shell\n", 0o755);
    write(&cluster.work().join("bin/closed"), "#!/no/such/secret\n", 0o711);
    let path = format!("{}/bin:/usr/bin:/bin", cluster.work().display());
    let alice = alice(&cluster).with("PATH", &path);
    let message = alice.run("srun", &["open"]).refused();
    assert!(message.contains("bad interpreter(/no/such/shell)"), "{message}");
    let message =
        alice.run("srun", &[&format!("{}/bin/closed", cluster.work().display())]).refused();
    assert!(
        message.contains("No such file or directory") && !message.contains("secret"),
        "{message}"
    );
}

/// The regular files below `dir`.
fn files(dir: &Path) -> Vec<PathBuf> {
    let below = |entry: std::io::Result<fs::DirEntry>| {
        let (path, kind) = entry.and_then(|entry| Ok((entry.path(), entry.file_type()?))).ok()?;
        if kind.is_dir() { Some(files(&path)) } else { kind.is_file().then(|| vec![path]) }
    };
    fs::read_dir(dir).into_iter().flatten().filter_map(below).flatten().collect()
}

#[test]
fn no_file_of_a_job_in_the_spool_is_readable_by_other_users() {
    if against_slurm() {
        return skip("inspects FLURM's spool");
    }
    let cluster = Cluster::start(&ClusterSpec::small().line("PrologFlags=Contain"));
    let (alice, bob) = (alice(&cluster), cluster.client().user(BOB));
    let body = format!("/usr/bin/srun /bin/sh -c 'echo > up; {UNTIL_FINISHED}'");
    let id = alice.sbatch(&["-w", "n1"], &body);
    // `--export=NONE` captures the login environment, and only root has a login shell.
    cluster
        .client()
        .sbatch(&["-w", "n1", "--export=NONE"], &format!("echo > login; {UNTIL_FINISHED}"));
    first_text(&cluster.work().join("login"));
    first_text(&cluster.work().join("up"));
    let all = [files(&cluster.folder.join("spool/n1")), files(&cluster.run_dir())].concat();
    for name in ["slurm_script", "launch", "step0/launch"] {
        assert!(all.iter().any(|path| path.ends_with(name)), "{name} is not among {all:?}");
    }
    let mut arguments = vec!["-c", r#"for file; do [ ! -r "$file" ] || echo "$file"; done"#, "sh"];
    arguments.extend(all.iter().map(|path| path.to_str().unwrap()));
    assert_eq!(bob.run("sh", &arguments).ok(), "");
    finish(&cluster, id);
    assert_eq!(ended(&alice, id).get("JobState"), "COMPLETED");
}

#[test]
fn the_login_environment_reaches_the_job() {
    let cluster = Cluster::start(&ClusterSpec::small());
    // Root, because no other account of a plain system has a login shell.
    let root = cluster.client().with("SHELL", "/not/exported");
    ended(&root, root.sbatch(&["--export=NONE", "-o", "out"], "/usr/bin/printenv SHELL"));
    assert_eq!(first_text(&cluster.work().join("out")), "/bin/bash\n");
}
