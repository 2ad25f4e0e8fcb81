//! Previews that start on a copy of the real project's data.

use super::site::{REAL, Site};
use crate::delivery::{assert_contains, lab::Lab};

const WITH_DATA: [&str; 3] = ["--public-previews", "--preview-data", "shop"];

/// `db` counts in two volumes, so a copy of one moment has numbers that differ by at most one.
fn with_database(mask: &str, volume: &str) -> String {
    let count = "n=$$(cat /left/n || echo 0); while :; do n=$$((n + 1)); \
                 for side in left right; do echo $$n >/$$side/new; mv /$$side/new /$$side/n; done; usleep 20000; done";
    format!(
        "{}  db:
    <<: *idle
    command: [sh, -c, '[ -n \"$$WORD\" ] || exec sleep 100000; {count}']
    environment: {{WORD: $WORD}}
    volumes: ['left:/left', 'right:/right', './files:/files', 'cache:/cache']
    x-fizz: {{mask: {mask}}}
",
        REAL.replace(
            "data}",
            &format!(
                "data}}, left: {volume}, right: {{}}, cache: {{x-fizz: {{disposable: true}}}}"
            )
        )
    )
}

/// The mask also records what it can reach.
const MASK: &str = "{command: 'sed -i s/secret/masked/ /left/table /files/upload; \
                    echo $$FIZZ_MASK $$WORD $$(ls /sys/class/net | grep -c eth) $$(ls /cache) >/left/seen'}";

fn fill(site: &Site) {
    site.shop.exec("db", "echo secret | tee /left/table /files/upload /cache/entry");
    site.shop.exec("web", "echo secret >/data/table");
}

fn assert_is_of_one_moment(site: &Site, preview: &str) {
    let numbers = site.exec(preview, "db", "cat /left/n /right/n");
    let numbers: Vec<u32> = numbers.lines().map(|line| line.parse().unwrap()).collect();
    assert!([numbers[1], numbers[1] + 1].contains(&numbers[0]), "{numbers:?}");
}

#[test]
fn a_preview_starts_on_a_masked_copy_and_gets_a_fresh_one_on_request() {
    let real = with_database(MASK, "{}");
    let site = Site::with_compose(Lab::start(&["a"]), &real, &WITH_DATA);
    let shop = &site.shop;
    fill(&site);
    let real_containers = shop.containers();
    let migration = "  migrate: {<<: *idle, command: [sh, -c, 'echo migrated >>/left/table'], \
                     volumes: ['left:/left'], x-fizz: {job: {}}}";
    // A branch can't choose the mask.
    site.push("feature/a", &format!("{}{migration}", with_database("none", "{}")));
    shop.sync();
    let preview = site.wait_for_preview("feature/a").project;
    let wait_for_table = |expected: &str| {
        shop.lab.nodes.wait_until(&format!("the preview has `{expected}`"), || {
            site.exec(&preview, "db", "cat /left/table") == expected
        });
    };
    wait_for_table("masked\nmigrated");
    assert_eq!(
        site.exec(&preview, "db", "cat /files/upload /left/seen; ls /cache"),
        "masked\n1 real 0"
    );
    assert_eq!(site.exec(&preview, "web", "ls /data"), "");
    assert_is_of_one_moment(&site, &preview);
    let log = shop.run(&["git", "logs", &preview]);
    assert_contains(&log, "volume shop_data is not copied, as `web` writes to it and has no");
    assert_contains(&log, "has the data of shop as of");

    shop.exec("db", "echo secret again >>/left/table");
    shop.run(&["env", "set", "-p", &preview, "OWN=kept"]);
    assert_contains(&shop.run(&["git", "refresh", &preview, "--dry-run"]), "on a fresh copy");
    site.exec(&preview, "db", "touch /files/of-branch");
    shop.run(&["git", "refresh", &preview]);
    wait_for_table("masked\nmasked again\nmigrated");
    assert_eq!(site.exec(&preview, "db", "ls /files"), "upload");
    assert_contains(&shop.run(&["env", "ls", "-p", &preview]), "OWN");
    assert_contains(&shop.expect_error(&["git", "refresh", "shop"]), "is no preview");

    let mistyped = ["git", "add", &shop.repository.url, "--trusted", "--previews", "faeture/*"];
    let mistyped = [&mistyped[..], &["--preview-domain", "preview.test"]].concat();
    assert_contains(&shop.expect_error(&mistyped), "would remove 1 preview of `shop`");
    shop.run(&[&mistyped[..], &["--prune-previews"]].concat());
    site.wait_until_nothing_is_left(&["a"]);
    site.assert_nothing_is_unmasked(&["a"]);
    assert_eq!(shop.containers(), real_containers);
    assert_eq!(
        shop.exec("db", "test ! -e /left/seen && cat /left/table /files/upload"),
        "secret\nsecret again\nsecret"
    );
}

#[test]
fn a_preview_gets_no_data_that_is_not_masked() {
    let site = Site::new(Lab::start(&["a"]), &WITH_DATA);
    let (shop, nodes) = (&site.shop, &site.shop.lab.nodes);
    let failure_of = |branch: &str| {
        site.push(branch, &with_database("none", "{}"));
        shop.sync();
        let (preview, source) = site.wait_for_result(branch);
        assert_eq!(source["state"], "failed");
        site.assert_nothing_is_unmasked(&["a"]);
        assert!(
            !shop
                .lab
                .shell("a", "docker volume ls; docker ps -a; ls /srv/fizz || true")
                .contains("feature")
        );
        (
            preview["project"].as_str().unwrap().to_owned(),
            source["detail"].as_str().unwrap().to_owned(),
        )
    };
    assert_contains(&failure_of("feature/no-mask").1, "--unmasked-previews");

    // The script's last command would succeed.
    shop.repository.commit_compose(&with_database("{command: 'echo $$WORD; false; true'}", "{}"));
    shop.sync();
    fill(&site);
    let (preview, detail) = failure_of("feature/fails");
    assert_contains(&detail, "the mask of shop/db has failed: it exited with status 1");
    assert!(!detail.contains("real"), "the mask's output is shown: {detail}");

    shop.repository.commit_compose(&with_database("{command: sleep 1000, timeout: 1s}", "{}"));
    shop.sync();
    assert_contains(&failure_of("feature/hangs").1, "within its `timeout` of 1s");
    nodes.run("a", &["status"]);

    shop.repository.git(&["branch", "-D", "feature/no-mask", "feature/hangs"]);
    shop.repository.commit_compose(&with_database(MASK, "{}"));
    shop.sync();
    assert_contains(
        &site.configure(&[&WITH_DATA[..], &["--unmasked-previews"]].concat()),
        "can read all data",
    );
    shop.run(&["git", "refresh", &preview]);
    assert_eq!(site.exec(&preview, "db", "cat /left/table"), "masked");
    assert_eq!(site.exec(&preview, "web", "cat /data/table"), "secret");

    let token =
        nodes.run("a", &["access", "create", "blog", "--role", "deploy", "--project", "blog"]);
    let url = &shop.repository.url;
    let add = format!(
        "-p blog git add {url} --previews x --preview-domain blog.test --preview-data shop"
    );
    assert_contains(
        &shop.lab.run_with_token(&token, &add).unwrap_err(),
        "may not read the data of `shop`",
    );
}

mod deep {
    use super::*;

    const NODES: [&str; 3] = ["a", "b", "c"];

    #[test]
    fn a_standby_copy_spares_the_origin_its_pause() {
        let real = with_database(MASK, "{x-fizz: {standby: {every: 5s}}}");
        let site = Site::with_compose(Lab::start(&NODES), &real, &WITH_DATA);
        let (shop, nodes) = (&site.shop, &site.shop.lab.nodes);
        fill(&site);
        let has_copy = "cat $(docker volume inspect -f '{{.Mountpoint}}' shop_left.fizz-copy)/complete-*/data/table || true";
        nodes.wait_until("a standby copy has the table", || {
            NODES.iter().any(|node| shop.lab.shell(node, has_copy).contains("secret"))
        });
        site.push("feature/a", &real);
        shop.sync();
        let preview = site.wait_for_preview("feature/a").project;
        assert_contains(&shop.run(&["git", "logs", &preview]), "No service was paused");
        assert_eq!(site.exec(&preview, "db", "cat /left/table /files/upload"), "masked\nmasked");
        assert_is_of_one_moment(&site, &preview);

        shop.repository.git(&["branch", "-D", "feature/a"]);
        shop.sync();
        site.wait_until_nothing_is_left(&NODES);
        site.assert_nothing_is_unmasked(&NODES);
    }

    #[test]
    fn a_copy_whose_node_dies_during_its_mask_is_deleted() {
        let pinned = "{command: sleep 1000}, placement: {nodes: [c]}";
        let real = with_database(pinned, "{}")
            .replace("{http: shop.test}", "{http: shop.test, placement: {nodes: [a]}}");
        let site = Site::with_compose(Lab::start(&NODES), &real, &WITH_DATA);
        let (shop, nodes) = (&site.shop, &site.shop.lab.nodes);
        fill(&site);
        site.push("feature/a", &real);
        shop.sync();
        nodes
            .wait_until("the mask runs", || shop.lab.shell("c", "docker ps").contains("fizz-mask"));
        nodes.run("c", &["status"]);
        nodes.lab("kill", &["c"]);
        shop.repository.git(&["branch", "-D", "feature/a"]);
        drop(shop.try_run(&["git", "sync", "--detach"]));
        nodes.wait_until("only c is left", || {
            shop.run(&["git", "previews"]).ends_with("being removed from c")
        });
        nodes.lab("start", &["c"]);
        nodes.wait_until("c has removed the copy", || {
            !shop.lab.shell("c", "docker volume ls; docker ps -a").contains("mask")
        });
        nodes.wait_until("the preview is forgotten", || {
            shop.json(&["git", "previews"]).as_array().unwrap().is_empty()
        });
    }
}
