//! `fizz run` for a project whose files and variables only the cluster has.

use std::fs;

use super::{assert_contains, lab::Lab, project::Project, repository::web};
use crate::harness::text;

const DOCKERFILE: &str = "FROM busybox\nCOPY page /page\n";

/// Runs `fizz` in a directory, without `-p`. Returns its output and its messages, as an error if it fails.
fn run_in(shop: &Project, directory: &str, args: &str) -> Result<String, String> {
    let mut fizz = shop.lab.nodes.fizz("a", &args.split(' ').collect::<Vec<_>>());
    let output = fizz.current_dir(shop.lab.folder.join(directory)).output().unwrap();
    let all = format!("{}{}", text(&output.stderr), text(&output.stdout));
    if output.status.success() { Ok(all) } else { Err(all) }
}

#[test]
fn the_deployed_service_runs_without_its_files_its_variables_or_a_build() {
    let shop = Project::new("runs");
    shop.run(&["env", "set", "WORD=a-sealed-variable"]);
    shop.repository.write("Dockerfile", DOCKERFILE);
    shop.repository.write("page", "deployed");
    let keys =
        "image: runs-web, build: ., environment: {WORD: '${WORD:?}'}, volumes: ['data:/data']";
    shop.repository.commit_compose(&(web(keys) + "volumes: {data: {}}\nname: runs"));
    shop.add(&["--allow", "build"]);
    let versions = shop.history().len();

    let create = ["access", "create", "runs", "--role", "deploy", "--project", "runs"];
    let token = shop.lab.nodes.run("a", &create);
    let run = |args: &str| shop.lab.run_with_token(&token, &format!("-p runs run --rm -T {args}"));
    let script = "'echo $WORD $MORE $(cat /page) $(id -u) $PWD'";
    let output = run(&format!("-e MORE=more -u 7 -v data:/again -w /again web sh -c {script}"));
    assert_eq!(output.unwrap(), "a-sealed-variable more deployed 7 /again");
    for (args, expected) in [
        ("wbe true", "no such service: wbe; did you mean `web`?"),
        ("-v other:/other web true", "`other` is not declared"),
        ("-v /srv:/node web true", "reaches outside the project"),
        ("--remove-orphans web true", "needs the project's Compose files"),
    ] {
        assert_contains(&run(args).expect_err(args), expected);
    }
    assert_contains(&run_in(&shop, "", "-p rusn run web true").unwrap_err(), "is not deployed");
    assert_contains(&run_in(&shop, "", "logs web").unwrap(), "this folder has no Compose file");
    assert_contains(&run_in(&shop, "", "-p runs scale web=1").unwrap(), "also set `scale` there");

    // A checkout lacks the variable, and its build would fail.
    shop.repository.write("Dockerfile", "FROM busybox\nRUN false\n");
    let output = run_in(&shop, "runs.git", "run --rm web cat /page").unwrap();
    assert_contains(&output, "`fizz config` shows why");
    assert!(output.ends_with("deployed"), "{output}");
    shop.repository.write(".env", "WORD=local");
    assert_eq!(run_in(&shop, "runs.git", "run --rm web cat /page").unwrap(), "deployed");
    let output = run_in(&shop, "runs.git", "run --rm --build web cat /page").unwrap();
    assert_contains(&output, "runs its deployed image");

    // The files of another project do not count.
    fs::create_dir(shop.lab.folder.join("unrelated")).unwrap();
    let other = "services: {web: {image: busybox, depends_on: [db]}, db: {image: busybox}}";
    fs::write(shop.lab.folder.join("unrelated/compose.yaml"), other).unwrap();
    assert_eq!(run_in(&shop, "unrelated", "-p runs run --rm web cat /page").unwrap(), "deployed");
    assert_eq!(shop.history().len(), versions);
}

#[test]
fn a_one_off_container_keeps_all_that_it_started_with_through_each_kind_of_deployment() {
    let shop = Project::in_lab(Lab::start(&["a"]), "shop");
    let nodes = &shop.lab.nodes;
    nodes.run_with_input("a", &["secret", "create", "key", "--project", "shop"], "first-key");
    shop.run(&["env", "set", "WORD=first-variable"]);
    shop.repository.write("Dockerfile", DOCKERFILE);
    shop.repository.write("page", "first-page");
    shop.repository.write("settings", "first-settings");
    let plain = "image: shop-web, build: ., environment: {WORD: $WORD}";
    let first = web(&format!("{plain}, secrets: [key], configs: [settings]"))
        + "secrets: {key: {external: true}}\nconfigs: {settings: {file: settings}}";
    shop.repository.commit_compose(&first);
    shop.add(&["--allow", "build"]);

    let id = shop.run(&["run", "-d", "--name", "report", "web"]);
    assert_eq!(id, "report");
    let script = "echo $WORD $(cat /page) $(cat /settings) $(cat /run/secrets/key)";
    let state = || {
        let started = "docker inspect -f '{{.State.Running}} {{.State.StartedAt}}' report";
        shop.lab.shell("a", &format!("{started}; docker exec report sh -c '{script}' || true"))
    };
    nodes.wait_until("the container runs", || state().starts_with("true"));
    let before = state();
    assert_contains(&before, "first-variable first-page first-settings first-key");
    let expect_replica = |seen: &str| {
        nodes.wait_until(&format!("the replica has `{seen}`, and its rollout has ended"), || {
            let output = shop.try_run(&["exec", "-T", "web", "sh", "-c", script]);
            output.is_ok_and(|output| output.starts_with(seen)) && shop.containers().len() <= 2
        });
        assert_eq!(state(), before, "when the replica has `{seen}`");
    };

    shop.run(&["env", "set", "WORD=second-variable"]);
    expect_replica("second-variable first-page first-settings first-key");
    nodes.run_with_input("a", &["secret", "rotate", "key"], "second-key");
    expect_replica("second-variable first-page first-settings second-key");
    shop.repository.write("page", "second-page");
    shop.repository.write("settings", "second-settings");
    shop.repository.commit("Change the files");
    shop.sync();
    expect_replica("second-variable second-page second-settings second-key");
    shop.run(&["rollback"]);
    expect_replica("second-variable first-page first-settings");
    shop.repository.write("page", "third-page");
    shop.repository.commit_compose(&web(plain));
    shop.sync();
    nodes.run("a", &["image", "prune"]);
    expect_replica("second-variable third-page");

    shop.lab.shell("a", "docker exec report ping -c 1 web");
    assert_contains(&shop.run(&["run", "--rm", "web", "cat", "/page"]), "third-page");
}
