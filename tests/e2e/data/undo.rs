//! Snapshots before updates, `fizz rollback --with-data` and `fizz volume revert`, with a volume and a path.

use std::fs;

use crate::cluster::{TempFile, nodes::Nodes};

/// A project on one node whose migration appends its version to the data, and then exits with a status.
struct Project {
    nodes: Nodes,
    file: TempFile,
}

impl Project {
    fn start() -> Self {
        let nodes = Nodes::standalone_on(1, crate::harness::EngineKind::from_env());
        nodes.load_busybox(&["a".to_owned()]);
        Self { nodes, file: TempFile::new("undo.yaml") }
    }

    /// Writes the Compose file of a version, and returns the arguments that deploy it.
    fn version(&self, version: u32, status: u32) -> [&str; 4] {
        let compose = format!(
            r"
name: shop
services:
  db:
    image: busybox
    command: [sleep, '1000']
    stop_signal: SIGKILL
    volumes: &data ['data:/data', '/run/shop/files:/files']
    x-fizz: {{update: {{snapshot: true}}}}
  migrate:
    image: busybox
    command: [sh, -c, 'grep -q v{version} /data/log || echo v{version} | tee -a /data/log /files/log; exit {status}']
    volumes: *data
    # A job that is still running must not count as ready, however slow the machine is.
    healthcheck: {{test: [CMD, 'false'], start_period: 1h}}
    x-fizz: {{job: {{retries: 0}}}}
volumes:
  data:
"
        );
        fs::write(&self.file.0, compose).unwrap();
        ["-f", &self.file.0, "up", "--wait"]
    }

    fn expect_content(&self, expected: &str) {
        for file in ["/data/log", "/files/log"] {
            let content = self.nodes.retry_exec_in_service("a", "db", &format!("xargs < {file}"));
            assert_eq!(content, expected, "{file}");
        }
    }

    fn earlier_copies(&self) -> Vec<String> {
        let names = self.nodes.run("a", &["volume", "ls", "-q"]);
        names.lines().filter(|name| *name != "shop_data").map(str::to_owned).collect()
    }
}

mod smoke {
    use super::*;

    #[test]
    fn a_failed_migration_is_undone_with_its_data_and_the_undo_can_be_undone() {
        let project = Project::start();
        let nodes = &project.nodes;
        nodes.run("a", &project.version(1, 0));
        let error = nodes.expect_error("a", &["volume", "revert", "--yes", "shop_data"]);
        assert!(error.contains("no earlier copy, so nothing was changed"), "{error}");
        let error = nodes.expect_error("a", &["rollback", "shop", "--with-data"]);
        assert!(error.contains("has no snapshot of its data"), "{error}");

        // Without a snapshot, the migration does not run.
        nodes.shell("a", "mount --bind /bin/false /usr/bin/rsync");
        let error = nodes.expect_error("a", &project.version(2, 1));
        assert!(error.contains("waits for a snapshot of"), "{error}");
        project.expect_content("v1");
        nodes.shell("a", "umount /usr/bin/rsync");
        nodes.run("a", &["rollback", "shop"]);

        let plan = nodes.run("a", &[&project.version(3, 1)[..3], &["--dry-run"]].concat());
        assert!(plan.contains(" before the update begins"), "{plan}");
        nodes.expect_error("a", &project.version(3, 1));
        project.expect_content("v1 v3");
        let error = nodes.expect_error("a", &["rollback", "shop", "--with-data"]);
        assert!(error.contains("no terminal to ask"), "{error}");
        let plan = nodes.run_for_stderr("a", &["rollback", "shop", "--with-data", "--yes"]);
        assert!(plan.contains("volume shop_data") && plan.contains("are discarded"), "{plan}");
        project.expect_content("v1");

        nodes.wait_until("only the replaced data is left", || project.earlier_copies().len() == 1);
        let replaced = project.earlier_copies().remove(0);
        let error = nodes.expect_error("a", &["volume", "adopt", &replaced, "--node", "a"]);
        assert!(error.contains("adopting it would change nothing"), "{error}");

        // A copy that another project reads rows from would get two writers.
        let rescue = format!(
            "{{name: rescue, volumes: {{old: {{external: true, name: {replaced}}}}}, services: {{reader: \
             {{image: busybox, command: [sleep, '1000'], stop_signal: SIGKILL, volumes: ['old:/data']}}}}}}"
        );
        nodes.run_with_input("a", &["-f", "-", "up", "-d"], &rescue);
        let error = nodes.expect_error("a", &["volume", "revert", "--yes", "shop_data"]);
        assert!(error.contains("rescue/reader mounts shop_data.before-"), "{error}");
        nodes.run("a", &["-p", "rescue", "down"]);

        // A mount point can't be renamed. The path is swapped before the volume, and must be put back.
        let copy = format!("$(docker volume inspect --format '{{{{.Mountpoint}}}}' {replaced})");
        nodes.shell("a", &format!("mount --bind {copy} {copy}"));
        let error = nodes.expect_error("a", &["volume", "revert", "--yes", "shop_data"]);
        assert!(error.contains("can't revert `shop_data`"), "{error}");
        nodes.run("a", &["-p", "shop", "start", "db"]);
        project.expect_content("v1");
        nodes
            .wait_until("no empty copy is left", || project.earlier_copies() == [replaced.clone()]);
        nodes.shell("a", &format!("umount {copy}"));

        nodes.run("a", &["volume", "revert", "--yes", "/run/shop/files"]);
        project.expect_content("v1 v3");
        nodes.run("a", &["volume", "revert", "--yes", "shop_data"]);
        project.expect_content("v1");
    }
}
