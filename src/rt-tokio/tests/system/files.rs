//! File operations and their durability.

use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

use flurm_rt::{Entry, Env, File, Fs, OpenMode};
use flurm_rt_tokio::{Disk, Tokio};

use crate::cases::{TempDir, run};
use crate::harness::{Case, Need};

pub(crate) fn cases() -> Vec<Case> {
    let case = |name, need, run| Case { name, need, run };
    vec![
        case("files_open_as_asked", Need::Nothing, modes),
        case("reads_and_writes_go_to_their_offsets", Need::Nothing, offsets),
        case("a_file_longer_than_allowed_is_refused", Need::Nothing, too_long),
        case("a_full_disk_is_reported", Need::Nothing, full),
        case("listings_are_ordered_and_skip_temporary_files", Need::Nothing, listing),
        case("directories_are_created_and_removed", Need::Nothing, trees),
        case("ownership_is_given", Need::Root, ownership),
        case("replacing_leaves_old_or_new", Need::Nothing, replacing),
        case("replacing_syncs_before_and_after_the_rename", Need::Tool("strace"), sync_order),
    ]
}

/// Replaces `path` once, to be observed by strace.
pub(crate) fn replace_once(path: &Path) {
    run(async { Disk::default().replace(path, b"new", 0o640).await.unwrap() });
}

fn modes() {
    run(async {
        let (disk, dir) = (Disk::default(), TempDir::new("modes"));
        let path = dir.join("file");
        for mode in [OpenMode::Read, OpenMode::Update] {
            let error = disk.open(&path, mode).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::NotFound, "{mode:?}");
        }
        let file = disk.open(&path, OpenMode::CreateNew).await.unwrap();
        file.write_at(0, b"text".to_vec()).await.unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        let again = disk.open(&path, OpenMode::CreateNew).await.unwrap_err();
        assert_eq!(again.kind(), ErrorKind::AlreadyExists);
        let file = disk.open(&path, OpenMode::Create).await.unwrap();
        assert_eq!(file.len().await.unwrap(), 4, "opening to create truncates nothing");
        let reader = disk.open(&path, OpenMode::Read).await.unwrap();
        assert_eq!(reader.read_at(1, 100).await.unwrap(), b"ext");
        assert!(reader.write_at(0, b"x".to_vec()).await.is_err());
    });
}

fn offsets() {
    run(async {
        let (disk, dir) = (Disk::default(), TempDir::new("offsets"));
        let file = disk.open(&dir.join("file"), OpenMode::Create).await.unwrap();
        file.write_at(6, b"world".to_vec()).await.unwrap();
        file.write_at(0, b"hello".to_vec()).await.unwrap();
        assert_eq!(file.read_at(0, 11).await.unwrap(), b"hello\0world");
        assert_eq!(file.read_at(9, 11).await.unwrap(), b"ld");
        assert_eq!(file.read_at(11, 5).await.unwrap(), b"");
        file.set_len(3).await.unwrap();
        assert_eq!(
            (file.len().await.unwrap(), file.read_at(0, 9).await.unwrap()),
            (3, b"hel".to_vec())
        );
        file.sync().await.unwrap();
    });
}

fn too_long() {
    run(async {
        let (env, dir) = (Tokio::new(), TempDir::new("long"));
        let path = dir.join("file");
        std::fs::write(&path, [7; 100]).unwrap();
        assert_eq!(env.fs().read(&path, 100).await.unwrap(), [7; 100]);
        let error = env.fs().read(&path, 99).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
        // Reading an infinite file uses bounded memory.
        let error = env.fs().read(Path::new("/dev/zero"), 1 << 16).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
    });
}

fn full() {
    run(async {
        let file = Disk::default().open(Path::new("/dev/full"), OpenMode::Update).await.unwrap();
        let error = file.write_at(0, b"x".to_vec()).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    });
}

fn listing() {
    run(async {
        let dir = TempDir::new("listing");
        std::fs::write(dir.join("b"), "22").unwrap();
        std::fs::create_dir(dir.join("a")).unwrap();
        std::fs::write(dir.join(".c.1-2.flurm-unfinished"), "torn").unwrap();
        let entries = Disk::default().list(dir.path()).await.unwrap();
        let entry = |name: &str, is_dir, len| Entry { name: name.to_owned(), folder: is_dir, len };
        assert_eq!(entries, [entry("a", true, 0), entry("b", false, 2)]);
        let error = Disk::default().list(&dir.join("none")).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
    });
}

fn trees() {
    run(async {
        let dir = TempDir::new("trees");
        let deep = dir.join("a").join("b").join("c");
        Disk::default().create_folder(&deep, 0o750).await.unwrap();
        Disk::default().create_folder(&deep, 0o700).await.unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!(mode(&deep), 0o750, "an existing directory is left alone");
        assert_eq!(mode(&dir.join("a")), 0o750);
        std::fs::write(deep.join("file"), "x").unwrap();
        let error = Disk::default()
            .create_folder(&deep.join("file").join("below"), 0o700)
            .await
            .unwrap_err();
        assert_eq!(error.kind(), ErrorKind::AlreadyExists);
        std::os::unix::fs::symlink("/", dir.join("a").join("link")).unwrap();
        Disk::default().remove_tree(&dir.join("a")).await.unwrap();
        assert!(!dir.join("a").exists());
        assert!(Path::new("/etc").exists(), "links are not followed");
        for error in [
            Disk::default().remove_tree(&dir.join("a")).await.unwrap_err(),
            Disk::default().remove(&dir.join("a")).await.unwrap_err(),
        ] {
            assert_eq!(error.kind(), ErrorKind::NotFound);
        }
    });
}

fn ownership() {
    run(async {
        let dir = TempDir::new("owner");
        std::fs::write(dir.join("file"), "").unwrap();
        Disk::default().set_owner(&dir.join("file"), 12, 34).await.unwrap();
        let metadata = std::fs::metadata(dir.join("file")).unwrap();
        assert_eq!((metadata.uid(), metadata.gid()), (12, 34));
    });
}

fn replacing() {
    run(async {
        let dir = TempDir::new("replacing");
        let path = dir.join("file");
        Disk::default().replace(&path, b"one", 0o644).await.unwrap();
        Disk::default().replace(&path, b"two", 0o600).await.unwrap();
        assert_eq!(dir.text("file"), "two");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        // Replacing a directory fails and leaves no temporary file.
        std::fs::create_dir(dir.join("taken")).unwrap();
        Disk::default().replace(&dir.join("taken"), b"x", 0o600).await.unwrap_err();
        let names: Vec<_> = std::fs::read_dir(dir.path()).unwrap().flatten().collect();
        assert_eq!(names.len(), 2, "{names:?}");
        let renamed = dir.join("renamed");
        Disk::default().rename(&path, &renamed).await.unwrap();
        Disk::default().sync_dir(dir.path()).await.unwrap();
        assert_eq!(dir.text("renamed"), "two");
    });
}

fn sync_order() {
    let dir = TempDir::new("order");
    let (trace, target) = (dir.join("trace"), dir.join("file"));
    let status = Command::new("strace")
        .args(["-f", "-y", "-qq", "-e", "signal=none"])
        .args(["-e", "trace=write,fsync,fdatasync,rename,renameat,renameat2", "-o"])
        .args([&trace, &std::env::current_exe().unwrap()])
        .args(["--role", "replace", target.to_str().unwrap()])
        .status()
        .unwrap();
    assert!(status.success());
    let text = dir.text("trace");
    let unfinished = ".flurm-unfinished";
    let steps: Vec<&str> = text
        .lines()
        .filter(|line| line.contains(dir.path().to_str().unwrap()))
        .map(|line| {
            let call = line.split_ascii_whitespace().nth(1).unwrap();
            match call.split('(').next().unwrap() {
                "write" if line.contains(unfinished) => "write",
                "fsync" if line.contains(unfinished) => "sync file",
                "rename" => "rename",
                "fsync" => "sync dir",
                _ => panic!("unexpected: {line}"),
            }
        })
        .collect();
    assert_eq!(steps, ["write", "sync file", "rename", "sync dir"], "{text}");
}
