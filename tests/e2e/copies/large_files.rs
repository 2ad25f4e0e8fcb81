//! Large files, which a last pass patches before rsync runs.

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

use fizz_daemon::volume_pass::{LargeFiles, PassKind};
use rustix::fs::XattrFlags;

use super::{COUNT_RUNS, Link, MIB, noise, overwrite_unnoticed, rsync_pairs, runs};

/// Its last block is short.
const FILE_BYTES: usize = 8 * MIB + 5000;

fn open(path: &Path) -> File {
    File::options().write(true).open(path).unwrap()
}

#[test]
fn only_changed_pages_are_sent_and_rsync_skips_the_file() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        let path = link.source().join("table");
        fs::write(&path, noise(1, FILE_BYTES)).unwrap();
        link.pass(PassKind::Full);
        for offset in [0, 4 * MIB - 1, FILE_BYTES - 3] {
            overwrite_unnoticed(&path, offset as u64, b"row");
        }
        link.run_after_receiving(COUNT_RUNS);
        link.complete();
        assert_eq!(runs(&link), 1);
        // To compare the file by blocks, rsync would send 11 KB.
        let by_rsync = link.sent_bytes.checked_sub(3 * 8192 + 5000);
        assert!(by_rsync.is_some_and(|bytes| bytes < 2000), "{}", link.sent_bytes);
    }
}

#[test]
fn each_kind_of_change_is_right_at_the_first_attempt_with_and_without_patches() {
    let changes: [fn(&Path); 9] = [
        |path| open(path).write_all_at(&noise(2, 3 * MIB), FILE_BYTES as u64).unwrap(),
        |path| open(path).set_len(8 * MIB as u64 + 1).unwrap(),
        |path| open(path).set_len(10).unwrap(),
        |path| overwrite_unnoticed(path, FILE_BYTES as u64 - 30_000, &[0; 30_000]),
        |path| fs::set_permissions(path, PermissionsExt::from_mode(0o4400)).unwrap(),
        |path| rustix::fs::setxattr(path, "user.a", &[7; 100], XattrFlags::empty()).unwrap(),
        |path| fs::hard_link(path, path.with_extension("link")).unwrap(),
        |path| {
            fs::remove_file(path).unwrap();
            fs::create_dir(path).unwrap();
        },
        |path| fs::rename(path, path.with_extension("renamed")).unwrap(),
    ];
    let content = noise(1, FILE_BYTES);
    let patching = rsync_pairs().into_iter().map(|pair| (Link::new(pair), LargeFiles::Patch));
    for (mut link, large_files) in patching.chain([(Link::installed(), LargeFiles::Rsync)]) {
        link.large_files = large_files;
        let path = |index: usize| link.source().join(index.to_string());
        let paths: Vec<_> = (0..changes.len()).map(path).collect();
        paths.iter().for_each(|path| fs::write(path, &content).unwrap());
        link.pass(PassKind::Full);
        changes.iter().zip(&paths).for_each(|(change, path)| change(path));
        link.run_after_receiving(COUNT_RUNS);
        link.complete();
        assert_eq!(runs(&link), 1, "{:?}", link.programs);
    }
}

#[test]
fn a_renamed_file_is_not_sent_and_one_that_only_looks_renamed_is() {
    let mut link = Link::installed();
    let wal = link.source().join("wal");
    fs::create_dir(&wal).unwrap();
    fs::write(wal.join("1"), noise(1, FILE_BYTES)).unwrap();
    link.pass(PassKind::Full);
    fs::rename(wal.join("1"), wal.join("2")).unwrap();
    link.complete();
    assert!(link.sent_bytes < 2000, "{}", link.sent_bytes);

    link.pass(PassKind::Changes);
    fs::rename(wal.join("2"), wal.join("3")).unwrap();
    overwrite_unnoticed(&wal.join("3"), 0, b"new");
    link.complete();
}

#[test]
fn a_patch_never_writes_through_a_link_in_the_copy() {
    let mut link = Link::installed();
    let source = link.source();
    let outside = link.directory.join("outside");
    fs::create_dir(&outside).unwrap();
    for path in [outside.join("table"), source.join("one")] {
        fs::write(path, noise(1, FILE_BYTES)).unwrap();
    }
    fs::hard_link(source.join("one"), source.join("two")).unwrap();
    std::os::unix::fs::symlink(&outside, source.join("base")).unwrap();
    link.pass(PassKind::Full);

    fs::remove_file(source.join("base")).unwrap();
    fs::create_dir(source.join("base")).unwrap();
    fs::remove_file(source.join("two")).unwrap();
    for name in ["base/table", "two"] {
        fs::write(source.join(name), noise(2, FILE_BYTES)).unwrap();
    }
    link.run_after_receiving(COUNT_RUNS);
    link.complete();
    assert_eq!(runs(&link), 1);
    assert!(fs::read(outside.join("table")).unwrap() == noise(1, FILE_BYTES));
}
