//! A service that had data never starts without it: volumes that are pruned, disks that are not mounted, nodes that are
//! removed, volumes of Docker Compose, and anonymous volumes. The simulator mixes such faults at random.

use std::fs;

use crate::cluster::{TempFile, nodes::Nodes};

const NODES: [&str; 3] = ["a", "b", "c"];

/// A service that only keeps its mounts.
const SERVICE: &str =
    "image: busybox, command: [sleep, '9999'], stop_signal: SIGKILL, restart: always";

/// A cluster with one Compose file.
struct Lab {
    nodes: Nodes,
    file: TempFile,
}

impl Lab {
    fn start(node_count: u8) -> Self {
        let nodes = Nodes::cluster(node_count, "docker");
        nodes.load_busybox(&NODES.map(str::to_owned)[..usize::from(node_count)]);
        Self { nodes, file: TempFile::new("compose.yaml") }
    }

    /// Writes the file of the project `shop`, with one service.
    fn write(&self, service: &str, mounts: &str, volumes: &str) {
        let compose = format!(
            "name: shop\nservices:\n  {service}: {{{SERVICE}, volumes: [{mounts}]}}\nvolumes: {{{volumes}}}\n"
        );
        fs::write(&self.file.0, compose).unwrap();
    }

    /// Runs a command for the project. Returns whether it has succeeded, and all that it has printed.
    fn try_run(&self, node: &str, args: &str) -> (bool, String) {
        let args: Vec<&str> = ["-f", &self.file.0].into_iter().chain(args.split(' ')).collect();
        let output = self.nodes.fizz(node, &args).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    /// Runs a command, and checks its result and parts of its output.
    #[track_caller]
    fn expect(&self, node: &str, args: &str, succeeds: bool, parts: &[&str]) {
        let (is_success, output) = self.try_run(node, args);
        assert!(
            is_success == succeeds && parts.iter().all(|part| output.contains(part)),
            "{args}: {output}"
        );
    }

    fn wait_for_output(&self, node: &str, args: &str, part: &str) {
        self.nodes.wait_until(&format!("`{args}` says `{part}`"), || {
            self.try_run(node, args).1.contains(part)
        });
    }

    /// Waits until `db` runs on one of these nodes, and returns that.
    fn node_of_db(&self, nodes: &[&'static str]) -> &'static str {
        let find = || {
            nodes.iter().copied().find(|node| !self.nodes.running_containers(node, "db").is_empty())
        };
        self.nodes.wait_until("db runs", || find().is_some());
        find().unwrap()
    }

    /// Writes a file into the data of `db`, and waits until these nodes know that the data is used.
    fn fill(&self, node: &str, informed: &[&str]) {
        self.nodes.retry_exec_in_service(node, "db", "echo precious > /d/row");
        for node in informed {
            self.wait_for_output(node, "doctor", "1 volume or path has data");
        }
    }

    fn content(&self, node: &str) -> String {
        self.nodes.retry_exec_in_service(node, "db", "cat /d/row 2>/dev/null || echo empty")
    }

    /// Creates the volume as Docker Compose does, with a file in it.
    fn create_compose_volume(&self, node: &str, content: &str) {
        let labels =
            "--label com.docker.compose.project=shop --label com.docker.compose.volume=data";
        let directory = "$(docker volume inspect -f '{{.Mountpoint}}' shop_data)";
        self.nodes.shell(
            node,
            &format!("docker volume create {labels} shop_data && echo {content} > {directory}/row"),
        );
    }

    /// Removes all containers and volumes of a node. Its daemon is paused meanwhile, as it would create the containers of a
    /// stopped service again, and these would keep their volumes from being removed.
    fn prune(&self, node: &str) {
        self.nodes.lab("pause", &[node]);
        self.nodes.shell(
            node,
            "docker ps -aq | xargs docker rm -f && docker volume ls -q | xargs docker volume rm",
        );
        self.nodes.lab("resume", &[node]);
    }
}

#[test]
fn a_service_waits_for_a_removed_volume_and_for_a_disk_that_is_not_mounted() {
    let lab = Lab::start(1);
    lab.write("db", "'data:/d'", "data: {}");
    lab.expect("a", "up --wait", true, &[]);
    lab.nodes.retry_exec_in_service("a", "db", "echo precious > /d/row");
    lab.expect("a", "stop", true, &[]);
    lab.prune("a");
    let loss = "volume shop_data had data, but no longer exists on a";
    lab.expect("a", "start", false, &[loss, "`fizz volume reset shop_data`"]);
    for command in ["ps", "explain db", "volume ls", "volume inspect shop_data"] {
        lab.expect("a", command, true, &[loss]);
    }
    for command in ["doctor", "run db true", "up --dry-run"] {
        assert!(lab.try_run("a", command).1.contains(loss), "{command}");
    }
    lab.expect("a", "volume adopt shop_data --node a", false, &["`shop_data` does not exist on a"]);
    lab.expect("a", "volume reset shop_date", false, &["`shop_date`"]);
    lab.expect("a", "volume reset shop_data", false, &["add --yes"]);
    assert_eq!(lab.nodes.shell("a", "docker volume ls -q"), "");
    lab.expect(
        "a",
        "volume reset shop_data --yes",
        true,
        &["shop/db will start without the data that was on a"],
    );
    assert_eq!(lab.content(lab.node_of_db(&["a"])), "empty");
    lab.expect("a", "volume reset shop_data", false, &["is not lost: it is on a"]);
    lab.expect("a", "down -v", true, &["- volume shop_data   will be deleted from a"]);

    lab.nodes.shell("a", "mkdir /run/disk /run/spare && mount -t tmpfs disk /run/spare && mount --bind /run/spare /run/disk");
    lab.write("db", "'/run/disk/db:/d'", "");
    lab.expect("a", "up --wait", true, &[]);
    lab.fill("a", &["a"]);
    lab.expect("a", "stop", true, &[]);
    // What is below the mount point is not the data, even if it is not empty.
    lab.nodes.shell("a", "umount /run/disk && mkdir /run/disk/db && echo other > /run/disk/db/row");
    lab.expect("a", "start", false, &["the file system at /run/disk is not mounted"]);
    lab.nodes.shell("a", "mount --bind /run/spare /run/disk");
    assert_eq!(lab.content(lab.node_of_db(&["a"])), "precious");

    // A new disk is prepared while the service runs, and mounted at the data or in place of its disk.
    for (preparation, target) in [
        ("touch -t 202001010000 .", "disk/db"),
        ("mkdir db", "disk"),
        ("mkdir db && touch -t 202001010000 db", "disk"),
    ] {
        let prepare = "mkdir -p /run/new && mount -t tmpfs new /run/new && cd /run/new";
        lab.nodes.shell("a", &format!("{prepare} && {preparation}"));
        lab.expect("a", "stop", true, &[]);
        lab.nodes.shell("a", &format!("mount --bind /run/new /run/{target}"));
        lab.expect("a", "start", false, &["path /run/disk/db on a had data, but is now empty"]);
        lab.nodes.shell("a", &format!("umount /run/{target}"));
        assert_eq!(lab.content(lab.node_of_db(&["a"])), "precious");
    }

    // The last of these disks is mounted while the daemon is stopped.
    lab.expect("a", "stop", true, &[]);
    lab.nodes.without_daemon("a", || drop(lab.nodes.shell("a", "mount --bind /run/new /run/disk")));
    lab.expect("a", "start", false, &["path /run/disk/db on a had data, but is now empty"]);
    lab.nodes.shell("a", "umount /run/disk");
    assert_eq!(lab.content(lab.node_of_db(&["a"])), "precious");

    // A service may empty its own directory, also while the daemon is stopped. Nobody else may.
    lab.nodes.without_daemon("a", || drop(lab.nodes.shell("a", "rm /run/disk/db/row")));
    lab.expect("a", "restart", true, &[]);
    lab.nodes.retry_exec_in_service("a", "db", "echo precious > /d/row");
    lab.expect("a", "down", true, &[]);
    lab.nodes.shell("a", "rm /run/disk/db/row");
    lab.expect("a", "up --wait", false, &["path /run/disk/db on a had data, but is now empty"]);
    lab.write(
        "db",
        "{type: bind, source: /run/disk/db, target: /d, x-fizz: {disposable: true}}",
        "",
    );
    lab.expect("a", "up --wait --yes", true, &[]);
}

#[test]
fn a_volume_of_compose_is_used_where_it_is_and_waited_for_when_its_node_is_removed() {
    let lab = Lab::start(3);
    lab.write("db", "'data:/d'", "data: {}");
    lab.create_compose_volume("b", "stale");
    lab.create_compose_volume("c", "precious");
    lab.expect(
        "a",
        "up --wait",
        false,
        &["several nodes have `shop_data`: b, c", "volume adopt shop_data --node"],
    );
    lab.nodes.shell("b", "docker volume rm shop_data");
    lab.expect("a", "up --wait", true, &[]);
    assert_eq!((lab.node_of_db(&NODES), lab.content("c").as_str()), ("c", "precious"));
    lab.expect("a", "volume ls", true, &["shop_data"]);

    lab.nodes.lab("kill", &["c"]);
    lab.wait_for_output("a", "volume ls", "unreachable");
    lab.expect("a", "volume reset shop_data", false, &["`fizz node rm c`"]);
    lab.expect("a", "node rm c", false, &["add --yes"]);
    lab.expect(
        "a",
        "node rm c --yes",
        true,
        &["! volume shop_data   stays on c; shop/db waits until"],
    );
    let loss = "volume shop_data is stored on c, which is no longer in the cluster";
    ["a", "b"].iter().for_each(|node| lab.wait_for_output(node, "ps", loss));
    assert!(["a", "b"].iter().all(|node| lab.nodes.shell(node, "docker volume ls -q").is_empty()));

    // The disk of c is put into b.
    lab.create_compose_volume("b", "precious");
    lab.expect("a", "volume adopt shop_data --node b", true, &[]);
    assert_eq!((lab.node_of_db(&["a", "b"]), lab.content("b").as_str()), ("b", "precious"));
    lab.expect("a", "down -v", true, &["will be deleted from b"]);
    lab.nodes.wait_until("the volume is deleted", || {
        lab.nodes.shell("b", "docker volume ls -q").is_empty()
    });
}

#[test]
fn a_replica_stays_with_its_anonymous_volume_until_a_person_gives_it_up() {
    let lab = Lab::start(2);
    // Without clients, db would also wait for its node because it must not run twice.
    let db = format!("{{{SERVICE}, volumes: [/d], ports: ['5432:5432']}}");
    fs::write(&lab.file.0, format!("name: shop\nservices:\n  db: {db}\n")).unwrap();
    lab.expect(
        "a",
        "up --wait",
        true,
        &["! anonymous volume at /d   ties db to its node once it has data"],
    );
    let node = lab.node_of_db(&["a", "b"]);
    let other = if node == "a" { "b" } else { "a" };
    lab.fill(node, &["a", "b"]);
    lab.expect(
        other,
        &format!("drain {node}"),
        false,
        &["it has data there in an anonymous volume"],
    );
    lab.expect(
        node,
        "leave --yes",
        false,
        &["the anonymous volume at /d of shop/db is only on this node"],
    );
    lab.expect(other, &format!("uncordon {node}"), true, &[]);

    lab.nodes.shell(node, "docker ps -q -f label=fizz.service=db | xargs docker rm -f");
    assert_eq!(lab.content(lab.node_of_db(&["a", "b"])), "precious");

    let wait_for_node = || {
        lab.nodes.lab("kill", &[node]);
        lab.wait_for_output(
            other,
            "explain db",
            &format!("/d of db has data on {node}, and can't move"),
        );
        assert!(lab.nodes.running_containers(other, "db").is_empty());
    };
    wait_for_node();
    lab.nodes.lab("start", &[node]);
    assert_eq!(lab.content(lab.node_of_db(&["a", "b"])), "precious");
    lab.nodes.wait_for_members(other, &[("a", "alive"), ("b", "alive")]);

    wait_for_node();
    lab.expect(other, "up -d --yes --renew-anon-volumes --no-deps db", true, &[]);
    assert_eq!(lab.content(lab.node_of_db(&[other])), "empty");
    lab.expect(
        other,
        "events --since 10m --until 0s",
        true,
        &["shop/db continues without anonymous volume at /d"],
    );

    // The new container gets the volume by its name, so the engine does not take it for the container's own.
    lab.fill(other, &[other]);
    lab.expect(other, "up --wait --force-recreate", true, &[]);
    assert_eq!(lab.content(lab.node_of_db(&[other])), "precious");
    // The first container is still on the dead node, which the exit status tells.
    lab.expect(
        other,
        "down -v",
        false,
        &["- anonymous volume at /d", "when the node is back online"],
    );
    assert_eq!(lab.nodes.shell(other, "docker volume ls -q").trim(), "");
}

#[test]
fn up_warns_once_of_an_anonymous_volume_of_the_image_and_a_moved_volume_of_compose_stays_listed() {
    let lab = Lab::start(2);
    let add_volume = "docker commit -c 'VOLUME /cache' $(docker create busybox) busybox";
    lab.nodes.shell("a", &format!("{add_volume} && docker save -o {}.tar busybox", lab.file.0));
    lab.nodes.shell("b", &format!("docker load -i {0}.tar && rm {0}.tar", lab.file.0));
    lab.write("db", "'data:/d'", "data: {}");
    lab.create_compose_volume("a", "precious");
    let warning = "the image of db keeps /cache in an anonymous volume";
    lab.expect("b", "up -d", true, &[warning]);
    let (is_success, output) = lab.try_run("b", "up -d --force-recreate");
    assert!(is_success && !output.contains(warning), "{output}");

    lab.expect("a", "volume mv shop_data b", true, &[]);
    assert_eq!((lab.node_of_db(&["b"]), lab.content("b").as_str()), ("b", "precious"));
    lab.wait_for_output("b", "volume ls", "shop_data.before-");
}

#[test]
fn a_plan_says_what_happens_to_data() {
    let lab = Lab::start(1);
    lab.write("db", "'data:/d'", "data: {}");
    lab.expect("a", "up --wait", true, &[]);
    lab.fill("a", &["a"]);
    assert!(!lab.try_run("a", "up --dry-run").1.contains("Data:"));
    lab.expect(
        "a",
        "-p store up --dry-run",
        true,
        &["belongs to project shop, which has the same services"],
    );

    lab.write("db", "'db2:/d'", "db2: {}");
    let changes = [
        "+ volume shop_db2    new and empty, for db",
        "! volume shop_data   no longer used by db; it stays on a",
    ];
    lab.expect("a", "up --dry-run", true, &changes);

    lab.write("pg", "'data:/d'", "data: {}");
    lab.expect("a", "up --dry-run", true, &["pg waits until db has stopped"]);
    assert!(!lab.try_run("a", "up --dry-run --remove-orphans").1.contains("Data:"));
    lab.expect(
        "a",
        "up -d --yes",
        false,
        &["pg can't start until db has stopped", "--remove-orphans"],
    );
    assert_eq!(
        (lab.nodes.running_containers("a", "pg").len(), lab.content("a").as_str()),
        (0, "precious")
    );

    lab.write("db", "'data:/e'", "data: {}");
    let line = "! volume shop_data   is mounted at /e instead of /d";
    lab.expect("a", "up --wait --remove-orphans --yes", true, &[line]);
    lab.wait_for_output("a", "status", "fizz alert ack");

    lab.nodes.shell("a", "mkdir /run/old /run/new");
    let bound = |path| format!("bound: {{driver_opts: {{type: none, o: bind, device: {path}}}}}");
    lab.write("db", "'bound:/d'", &bound("/run/old"));
    lab.expect("a", "up --wait --yes", true, &["no longer used by db"]);
    lab.write("db", "'bound:/d'", &bound("/run/new"));
    lab.expect(
        "a",
        "up --dry-run",
        true,
        &["exists on a with different `driver_opts` (device)", "`fizz volume rm shop_bound`"],
    );
    lab.nodes.retry_exec_in_service("a", "db", "echo precious > /d/row");
    lab.wait_for_output("a", "rollback --dry-run", "! path /run/old   no longer used by db");
}

#[test]
fn a_plan_says_how_the_protection_of_data_changes() {
    let lab = Lab::start(1);
    let write = |volume: &str, path: &str| {
        let bind = format!("{{type: bind, source: /run/up, target: /u, x-fizz: {{{path}}}}}");
        lab.write("db", &format!("'data:/d', {bind}"), &format!("data: {{x-fizz: {{{volume}}}}}"));
        let compose = fs::read_to_string(&lab.file.0).unwrap();
        fs::write(&lab.file.0, compose + "secrets: {key: {environment: PATH}}\n").unwrap();
    };
    let backup = |settings: &str| format!("backup: {{secrets: {{password: key}}, {settings}}}");
    let expect = |volume: &str, path: &str, line: &str| {
        write(volume, path);
        lab.expect("a", "up --dry-run", true, &[line]);
    };
    lab.nodes.shell("a", "mkdir /run/up");
    write("", "");
    lab.expect("a", "up --wait", true, &[]);
    expect("disposable: true", "", "! volume shop_data   becomes disposable");
    expect("", "disposable: true", "! path /run/up   becomes disposable");
    expect(
        "standby: {every: 5s}",
        "",
        "~ volume shop_data   gets 1 standby copy, updated every 5s",
    );
    let manual = backup("to: /run/b");
    expect(&manual, "", "~ volume shop_data   backups are added: to /run/b, only on request");

    let yearly = |settings: &str| backup(&format!("schedule: '@yearly', {settings}"));
    let deployed = yearly("to: /run/b, keep: 3");
    write(&deployed, &manual);
    lab.expect("a", "up --wait", true, &["~ path /run/up       backups are added"]);
    expect(&deployed, &manual, "Plan for shop: no changes");
    expect(&deployed, "", "! path /run/up   backups are turned off");
    for (volume, line) in [
        (
            String::new(),
            "! volume shop_data   backups are turned off; the existing ones stay in /run/b",
        ),
        (backup("to: /run/b, keep: 3"), "! volume shop_data   scheduled backups are turned off"),
        (yearly("to: /run/b, keep: 2"), "! volume shop_data   fewer backups are kept"),
        (yearly("to: /run/b, keep: {daily: 9}"), "! volume shop_data   fewer backups are kept"),
        (yearly("to: /run/b"), "~ volume shop_data   backups change: to /run/b, on the schedule"),
        (yearly("to: /run/c, keep: 3"), "; the existing ones stay in /run/b"),
    ] {
        expect(&volume, &manual, line);
    }
}

mod deep {
    use super::*;

    #[test]
    fn lost_data_fails_over_to_its_standby_copy_which_down_removes() {
        let lab = Lab::start(3);
        lab.write("db", "'data:/d'", "data: {x-fizz: {standby: {every: 5s}}}");
        lab.expect("a", "up --wait", true, &[]);
        let owner = lab.node_of_db(&NODES);
        lab.fill(owner, &NODES);
        let has_copy = |node: &&str| {
            let path =
                "$(docker volume inspect -f '{{.Mountpoint}}' shop_data.fizz-copy 2>/dev/null)";
            lab.nodes
                .shell(node, &format!("cat {path}/complete-*/data/row 2>/dev/null; :"))
                .contains("precious")
        };
        let is_recorded = || !lab.try_run(owner, "volume ls").1.contains("no copy");
        lab.nodes.wait_until("a node has a copy", || NODES.iter().any(has_copy) && is_recorded());
        lab.expect("a", "stop", true, &[]);
        lab.prune(owner);
        lab.expect("a", "up --wait", true, &[]);
        let holder = lab.node_of_db(&NODES);
        assert_eq!((holder != owner, lab.content(holder).as_str()), (true, "precious"));

        lab.nodes.wait_until("there is a new copy", || NODES.iter().any(has_copy));
        lab.expect("a", "down -v", true, &["it is a standby copy of shop_data"]);
        lab.nodes.wait_until("no node has a volume", || {
            NODES.iter().all(|node| lab.nodes.shell(node, "docker volume ls -q").is_empty())
        });
    }

    #[test]
    fn a_removed_standby_copy_is_made_again_and_only_down_with_volumes_deletes_it() {
        let lab = Lab::start(2);
        lab.write("db", "'data:/d'", "data: {x-fizz: {standby: {every: 1h}}}");
        lab.expect("a", "up --wait", true, &[]);
        let owner = lab.node_of_db(&["a", "b"]);
        let holder = if owner == "a" { "b" } else { "a" };
        let listed_copy = format!("{holder} (");
        let has_copy =
            || lab.nodes.shell(holder, "docker volume ls -q").contains("shop_data.fizz-copy");
        let line = format!("will be deleted from {holder}; it is a standby copy of shop_data");
        lab.wait_for_output(holder, "volume ls", &listed_copy);

        // The owner can't make a new copy while it is paused.
        lab.nodes.lab("pause", &[owner]);
        lab.wait_for_output(holder, "volume ls", "unreachable");
        lab.expect(holder, "volume rm shop_data.fizz-copy", false, &[&line, "add --yes"]);
        lab.expect(holder, "volume rm --yes shop_data.fizz-copy", true, &[]);
        assert!(!has_copy());
        lab.nodes.lab("resume", &[owner]);
        lab.nodes.wait_until("there is a new copy", has_copy);
        lab.wait_for_output(owner, "volume ls", &listed_copy);

        lab.expect(owner, "volume rm --yes shop_data.fizz-copy", true, &[&line]);
        lab.nodes.wait_until("there is a new copy", has_copy);
        lab.wait_for_output(owner, "volume ls", &listed_copy);
        let (is_success, output) = lab.try_run(owner, "down");
        assert!(is_success && !output.contains("will be deleted"), "{output}");
        lab.wait_for_output(owner, "volume ls", "outdated");
        assert!(has_copy());
        lab.expect(owner, "down -v", true, &[&line]);
        lab.nodes.wait_until("the copy is deleted", || !has_copy());
    }
}
