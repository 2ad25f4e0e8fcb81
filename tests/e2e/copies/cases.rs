//! Single ways in which a copy can go wrong.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Write},
    os::unix::fs::{FileExt, MetadataExt},
    process::{Command, Stdio},
};

use fizz_daemon::volume_pass::{PassError, PassKind};
use rustix::fs::XattrFlags;

use super::{
    COUNT_RUNS, Link, MIB, attribute, new_stores, noise, overwrite_unnoticed, rsync_pairs, runs,
};

#[test]
fn files_that_now_end_in_zeros_are_right_at_the_first_attempt() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        link.run_after_receiving(COUNT_RUNS);
        let files = ["a", "b"].map(|name| link.source().join(name));
        files.iter().for_each(|file| fs::write(file, noise(1, MIB)).unwrap());
        link.pass(PassKind::Full);
        overwrite_unnoticed(&files[0], MIB as u64 - (24 << 10), &[0; 24 << 10]);
        overwrite_unnoticed(&files[1], 0, &[0; 24 << 10]);
        link.complete();
        assert_eq!(runs(&link), 2, "{:?}", link.programs);
    }
}

#[test]
fn holes_stay_holes_and_small_changes_are_written_in_place() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        let file = File::create(link.source().join("sparse")).unwrap();
        file.write_all_at(&noise(1, 9000), 8 * MIB as u64).unwrap();
        link.pass(PassKind::Full);
        let copy = link.partial_copy().join("sparse");
        // The open file keeps its inode from being reused.
        let first = File::open(&copy).unwrap();
        file.write_all_at(b"changed", MIB as u64).unwrap();
        link.pass(PassKind::Changes);
        assert_eq!(first.metadata().unwrap().nlink(), 1);
        assert!(copy.metadata().unwrap().blocks() < 200, "{:?}", link.programs);
        file.set_len(16 * MIB as u64).unwrap();
        link.complete();
        assert!(link.complete_copy().join("sparse").metadata().unwrap().blocks() < 200);
    }
}

#[test]
fn a_last_pass_finds_changes_of_equal_size_and_time_and_sends_nothing_else() {
    let mut link = Link::installed();
    let source = link.source();
    for (seed, name) in (0..).zip(["large", "rewritten", "one/file", "two/file"]) {
        fs::create_dir_all(source.join(name).parent().unwrap()).unwrap();
        fs::write(source.join(name), noise(seed, if name == "large" { 4 * MIB } else { 999 }))
            .unwrap();
        File::open(source.join(name)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    link.settle();
    overwrite_unnoticed(&source.join("rewritten"), 0, b"new");
    // The files in renamed directories keep even their change times.
    for (from, to) in [("one", "three"), ("two", "one"), ("three", "two")] {
        fs::rename(source.join(from), source.join(to)).unwrap();
    }
    link.run_after_receiving(COUNT_RUNS);
    link.complete();
    assert_eq!(runs(&link), 1);
    // To compare the large file by blocks, rsync would send 8 KiB.
    assert!(link.sent_bytes < 5000, "{}", link.sent_bytes);
}

#[test]
fn a_write_through_a_memory_mapping_is_copied() {
    let mut link = Link::installed();
    fs::write(link.source().join("db"), noise(1, 4096)).unwrap();
    // Only the first write to the page would change the file's times, unless the page is cleaned in between.
    let script = "import mmap, sys\nfile = open('db', 'r+b')\npage = mmap.mmap(file.fileno(), 0)\n\
                  while line := sys.stdin.readline():\n  page[0] = int(line)\n  print(flush=True)";
    let mut python = Command::new("python3");
    python.args(["-c", script]).current_dir(link.source());
    let mut python = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = BufReader::new(python.stdout.take().unwrap());
    let mut write = |byte: u8| {
        writeln!(python.stdin.as_mut().unwrap(), "{byte}").unwrap();
        assert_eq!(output.read_line(&mut String::new()).unwrap(), 1);
    };
    write(1);
    link.settle();
    for byte in 2..5 {
        write(byte);
        link.complete();
    }
    assert!(python.wait().unwrap().success());
}

#[test]
fn a_wrong_file_is_sent_once_more_and_then_fails_the_pass_by_its_name() {
    let corrupt =
        "touch -r db ../time; printf X | dd of=db conv=notrunc status=none; touch -r ../time db";
    let mut link = Link::installed();
    fs::write(link.source().join("db"), "right").unwrap();
    link.run_after_receiving(&format!(
        "{COUNT_RUNS}; [ -e ../../../once ] || {{ {corrupt}; }}; touch ../../../once"
    ));
    link.complete();
    assert_eq!(runs(&link), 2);

    link.programs[1].rsync = "rsync".into();
    link.run_after_receiving(&format!("{COUNT_RUNS}; {corrupt}"));
    let Err(PassError::Remote(why)) = link.try_pass(PassKind::Last) else {
        panic!("it has passed")
    };
    assert!(why.contains("/source/db` differs from the original after two attempts"), "{why}");
    assert_eq!(runs(&link), 4);
    assert_eq!(fs::read_to_string(link.complete_copy().join("db")).unwrap(), "right");
    assert!(!link.directory.join("target.fizz-copy/complete-2").exists());
}

#[test]
fn a_new_daemon_repairs_a_copy_with_wrong_bytes_before_the_last_pass() {
    let mut link = Link::installed();
    fs::write(link.source().join("db"), noise(1, MIB)).unwrap();
    link.pass(PassKind::Changes);
    overwrite_unnoticed(&link.partial_copy().join("db"), 1000, b"old row");
    link.stores = new_stores();
    link.pass(PassKind::Changes);
    assert!(fs::read(link.partial_copy().join("db")).unwrap() == noise(1, MIB));
}

#[test]
fn each_node_keeps_its_own_selinux_labels() {
    let (name, flags) = ("security.selinux", XattrFlags::empty());
    let label = b"system_u:object_r:container_file_t:s0\0";
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        for file in ["labelled here", "labelled there"] {
            fs::write(link.source().join(file), "old").unwrap();
        }
        rustix::fs::setxattr(link.source().join("labelled here"), name, label, flags).unwrap();
        link.pass(PassKind::Full);
        rustix::fs::setxattr(link.partial_copy().join("labelled there"), name, label, flags)
            .unwrap();
        fs::write(link.source().join("labelled there"), "new").unwrap();
        link.complete();
        let label_of = |file| attribute(&link.complete_copy().join(file), name);
        assert_ne!(label_of("labelled here").as_deref(), Some(&label[..]));
        assert_eq!(label_of("labelled there").as_deref(), Some(&label[..]));
    }
}

#[test]
fn a_single_file_is_copied() {
    for pair in rsync_pairs() {
        let mut link = Link::new(pair);
        fs::remove_dir(link.source()).unwrap();
        fs::write(link.source(), "old").unwrap();
        link.pass(PassKind::Full);
        overwrite_unnoticed(&link.source(), 0, b"new");
        link.complete();
    }
}
