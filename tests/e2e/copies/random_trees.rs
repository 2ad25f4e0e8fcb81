//! Random trees that change between passes arrive equal in every byte, with each pair of rsync versions.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileExt, PermissionsExt, lchown, symlink},
    },
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

use fizz_daemon::volume_pass::PassKind;
use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, TestRunner},
};
use rustix::fs::{CWD, FallocateFlags, FileType, Mode, XattrFlags};

use super::{Link, noise, rsync_pairs};

/// Few names, so that changes meet. Most of them start as files, and the first two as directories.
const NAMES: [&[u8]; 10] =
    [b"d", b"d/e", b"a", b"b", b"system.c", b"d/a", b"d/b", b"d/e/a", b"d.-* [x]", b"d/\xff\n"];

const ACL_ATTRIBUTE: &str = "system.posix_acl_access";

#[derive(Clone, Debug)]
enum Change {
    Write {
        offset: u64,
        length: usize,
        seed: u64,
    },
    Zeros {
        offset: u64,
        length: usize,
    },
    ZerosAtEnd(u64),
    Hole {
        offset: u64,
        length: u64,
    },
    Resize(u64),
    Remove,
    Directory,
    Special(FileType),
    Symlink(usize),
    HardLink(usize),
    /// Replaces a file by a separate one with the same bytes.
    Unlink,
    Rename(usize),
    Mode(u32),
    Owner(u32),
    Attribute(&'static str, usize),
    Acl(u32),
}

fn change() -> impl Strategy<Value = Change> {
    let offset = || prop_oneof![4 => 0..40_000_u64, 2 => (0..80_u64).prop_map(|page| page * 4096), 1 => 0..3_000_000_u64];
    let (length, name) = (|| 1..70_000_usize, || 0..NAMES.len());
    let attribute = prop::sample::select(&["user.a", "trusted.b", "user.rsync.%stat"][..]);
    let contents = prop_oneof![
        4 => (offset(), length(), any::<u64>()).prop_map(|(offset, length, seed)| Change::Write { offset, length, seed }),
        1 => (offset(), length()).prop_map(|(offset, length)| Change::Zeros { offset, length }),
        2 => (1..40_000_u64).prop_map(Change::ZerosAtEnd),
        1 => (offset(), 1..300_000_u64).prop_map(|(offset, length)| Change::Hole { offset, length }),
        2 => prop_oneof![1 => Just(0), 5 => offset()].prop_map(Change::Resize),
    ];
    let names = prop_oneof![
        1 => Just(Change::Remove),
        1 => Just(Change::Directory),
        1 => prop::sample::select(&[FileType::Fifo, FileType::CharacterDevice][..]).prop_map(Change::Special),
        1 => name().prop_map(Change::Symlink),
        4 => name().prop_map(Change::HardLink),
        2 => Just(Change::Unlink),
        2 => name().prop_map(Change::Rename),
    ];
    let metadata = prop_oneof![
        (0..0o10000_u32).prop_map(Change::Mode),
        (0..3_u32).prop_map(Change::Owner),
        (attribute, 0..100_usize).prop_map(|(name, length)| Change::Attribute(name, length)),
        (1..3_u32).prop_map(Change::Acl),
    ];
    prop_oneof![4 => contents, 2 => names, 1 => metadata]
}

/// The path of a name. `None` if it would lead through something other than a directory.
fn path_of(root: &Path, name: usize) -> Option<PathBuf> {
    let path = root.join(OsStr::from_bytes(NAMES[name]));
    let is_directory = |path: &Path| path.symlink_metadata().is_ok_and(|it| it.is_dir());
    let is_reachable = path.ancestors().skip(1).take_while(|it| *it != root).all(is_directory);
    is_reachable.then_some(path)
}

fn remove(path: &Path) {
    drop(fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)));
}

/// An access ACL with one more user, as the kernel stores it.
fn acl(user: u32) -> Vec<u8> {
    let entries = [(1_u16, u32::MAX), (2, user), (4, u32::MAX), (0x10, u32::MAX), (0x20, u32::MAX)];
    let entry =
        |(tag, id): (u16, u32)| [&tag.to_le_bytes()[..], &[6, 0], &id.to_le_bytes()].concat();
    [vec![2, 0, 0, 0], entries.map(entry).concat()].concat()
}

/// Makes a change. It fails if it does not fit what is at the path. Files keep their modification time if `is_hidden`.
fn apply(root: &Path, name: usize, change: &Change, is_hidden: bool) -> io::Result<()> {
    let resolve = |name| path_of(root, name).ok_or(io::ErrorKind::NotFound);
    let (path, flags) = (resolve(name)?, XattrFlags::empty());
    let before = path.symlink_metadata().ok();
    let open = || {
        if before.as_ref().is_none_or(|it| it.is_file()) {
            File::options().write(true).create(true).truncate(false).open(&path)
        } else {
            Err(io::ErrorKind::InvalidInput.into())
        }
    };
    let is_symlink = before.as_ref().is_some_and(|it| it.is_symlink());
    match *change {
        Change::Write { offset, length, seed } => {
            open()?.write_all_at(&noise(seed, length), offset)?
        }
        Change::Zeros { offset, length } => open()?.write_all_at(&vec![0; length], offset)?,
        Change::ZerosAtEnd(length) => {
            let size = open()?.metadata()?.len();
            open()?
                .write_all_at(&vec![0; length.min(size) as usize], size.saturating_sub(length))?;
        }
        Change::Hole { offset, length } => {
            let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            rustix::fs::fallocate(open()?, punch, offset, length)?;
        }
        Change::Resize(size) => open()?.set_len(size)?,
        Change::Remove => remove(&path),
        Change::Directory => fs::create_dir((remove(&path), &path).1)?,
        Change::Special(kind) => {
            remove(&path);
            rustix::fs::mknodat(CWD, &path, kind, Mode::RUSR, rustix::fs::makedev(1, 3))?;
        }
        Change::Symlink(other) => {
            symlink(OsStr::from_bytes(NAMES[other]), (remove(&path), &path).1)?
        }
        Change::HardLink(other) => fs::hard_link(resolve(other)?, (remove(&path), &path).1)?,
        Change::Unlink => {
            open()?;
            let bytes = fs::read(&path)?;
            fs::write((remove(&path), &path).1, bytes)?;
        }
        Change::Rename(other) => fs::rename(&path, resolve(other)?)?,
        Change::Mode(_) | Change::Acl(_) if is_symlink => {}
        Change::Mode(mode) => fs::set_permissions(&path, PermissionsExt::from_mode(mode))?,
        Change::Acl(user) => rustix::fs::setxattr(&path, ACL_ATTRIBUTE, &acl(user), flags)?,
        Change::Owner(id) => lchown(&path, Some(id), Some(id + 1))?,
        Change::Attribute(name, 0..10) => rustix::fs::lremovexattr(&path, name)?,
        Change::Attribute(name, length) => {
            rustix::fs::lsetxattr(&path, name, &noise(0, length), flags)?
        }
    }
    match before.filter(|_| is_hidden && path.symlink_metadata().is_ok_and(|it| it.is_file())) {
        Some(before) => File::open(&path)?.set_modified(before.modified()?),
        None => Ok(()),
    }
}

/// Creates the files with one old time, so that those of equal size look equal to rsync.
fn create_tree(root: &Path) {
    for name in 0..NAMES.len() {
        let path = path_of(root, name).unwrap();
        if name < 2 {
            fs::create_dir(&path).unwrap();
        } else {
            fs::write(&path, noise(name as u64, 50_000)).unwrap();
        }
        File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    }
}

/// If such a directory is new to the copy, rsync sets its ACL correctly only at the second attempt.
fn has_sticky_directory_with_acl(root: &Path) -> bool {
    (0..NAMES.len()).filter_map(|name| path_of(root, name)).any(|path| {
        path.symlink_metadata().is_ok_and(|it| it.is_dir() && it.permissions().mode() & 0o1000 != 0)
            && rustix::fs::getxattr(&path, ACL_ATTRIBUTE, &mut [0; 64]).is_ok()
    })
}

#[test]
fn random_trees_arrive_equal_at_the_first_attempt() {
    let changes = vec((0..NAMES.len(), change(), any::<bool>()), 0..12);
    // After each list of changes comes a pass. A last pass makes the next one update an older copy.
    let rounds = vec((changes, prop::bool::weighted(0.6)), 3..7);
    let trees = (rounds, prop::bool::weighted(0.1));
    let cases = (Config::default().cases / 64).max(1);
    for pair in rsync_pairs() {
        let config =
            Config { cases, max_shrink_iters: 60, failure_persistence: None, ..Config::default() };
        let result = TestRunner::new(config).run(&trees, |(rounds, is_settled)| {
            let mut link = Link::new(pair.clone());
            create_tree(&link.source());
            if is_settled {
                link.settle()
            } else {
                link.pass(PassKind::Full)
            }
            link.run_after_receiving("echo >> ../../../runs");
            let mut runs_max = rounds.len() + 1;
            for (changes, is_last) in &rounds {
                for (name, change, is_hidden) in changes {
                    drop(apply(&link.source(), *name, change, *is_hidden));
                }
                runs_max += usize::from(*is_last && has_sticky_directory_with_acl(&link.source()));
                if *is_last { link.complete() } else { link.pass(PassKind::Changes) }
            }
            link.complete();
            let runs = fs::read(link.directory.join("runs")).unwrap().len();
            prop_assert!((rounds.len() + 1..=runs_max).contains(&runs), "{runs} runs");
            Ok(())
        });
        result.unwrap_or_else(|error| panic!("{pair:?}: {error}"));
    }
}

#[test]
fn an_entry_gets_a_new_acl_at_the_first_attempt_however_its_special_bits_change() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        // A directory and a file for each combination of the bits before and after.
        let mut entries = vec![];
        for (before, after) in (0..8_u32).flat_map(|before| (0..8_u32).map(move |it| (before, it)))
        {
            let [directory, file] =
                ["d", "f"].map(|it| link.source().join(format!("{it}{before}{after}")));
            fs::create_dir(&directory).unwrap();
            fs::write(&file, "").unwrap();
            entries.extend([directory, file].map(|path| (path, before, after)));
        }
        let set_mode = |path: &Path, bits: u32| {
            fs::set_permissions(path, PermissionsExt::from_mode(bits << 9 | 0o666)).unwrap();
        };
        entries.iter().for_each(|(path, before, _)| set_mode(path, *before));
        link.pass(PassKind::Full);
        link.run_after_receiving("echo >> ../../../runs");
        for (path, _, after) in &entries {
            rustix::fs::setxattr(path, ACL_ATTRIBUTE, &acl(1), XattrFlags::empty()).unwrap();
            set_mode(path, *after);
        }
        link.complete();
        assert_eq!(fs::read(link.directory.join("runs")).unwrap().len(), 1);
    }
}

#[test]
fn a_new_sticky_directory_gets_its_acl() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        create_tree(&link.source());
        for change in [Change::Mode(0o1777), Change::Acl(1)] {
            apply(&link.source(), 0, &change, false).unwrap();
        }
        link.complete();
    }
}
