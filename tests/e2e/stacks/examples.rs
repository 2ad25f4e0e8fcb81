//! The stacks in `examples/`, from `up` to `down -v`.

use super::*;

/// Host ports that no other test uses.
const SHOP_PORT: &str = "18080";
const TELEMETRY_PORT: &str = "18081";
const QUEUE_PORT: &str = "17000";

/// The number of a service's containers that `ps` shows as healthy.
fn healthy_count(stack: &Stack, service: &str) -> usize {
    let containers = stack.ps().into_iter();
    containers
        .filter(|container| container["service"] == service && container["state"] == "healthy")
        .count()
}

/// The shop's containers that changed after `before`. Waits for the job that prepares the database, as each
/// `up` runs it again.
fn changed_shop_containers(
    shop: &Stack,
    before: &BTreeMap<String, (String, String)>,
) -> Vec<String> {
    shop.wait_until("the database is prepared", |shop| {
        let containers = shop.ps();
        containers.iter().any(|c| c["service"] == "migrate" && c["state"] == "stopped")
    });
    shop.changed_since(before)
}

#[test]
fn the_telemetry_example_shows_samples_and_isolates_its_networks() {
    let mut telemetry = Stack::example("telemetry");
    telemetry.set("TELEMETRY_PORT", TELEMETRY_PORT);
    if is_podman() {
        // Podman would set `nproc` by itself, to more than root may set in a container that runs these tests.
        telemetry.edit("compose.yaml", "nofile: 256", "nofile: 256\n      nproc: 512");
    }
    telemetry.up();
    assert!(!telemetry.running().contains_key("telemetry-dashboard-1"), "its profile is off");
    telemetry.fizz(&["--profile", "dashboard", "up", "--wait"]).expect_success();
    let samples = format!("http://127.0.0.1:{TELEMETRY_PORT}/cgi-bin/samples");
    telemetry.wait_until("a sample is shown", |_| http_get(&[&samples]).contains(" load "));
    let output =
        telemetry.fizz(&["exec", "-T", "agent", "wget", "-q", "-T", "2", "-O-", "source:9000"]);
    assert_ne!(output.code, 0, "an agent reaches the network of queries: {}", output.stdout);

    let before = telemetry.running();
    telemetry.edit("compose.yaml", "EVERY_SECONDS: \"1\"", "EVERY_SECONDS: \"2\"");
    telemetry.fizz(&["--profile", "dashboard", "up", "--wait"]).expect_success().stderr_contains(
        &["~ service agent: replaced", "environment.EVERY_SECONDS  \"1\" -> \"2\""],
    );
    assert_eq!(telemetry.changed_since(&before), ["telemetry-agent-1"]);

    telemetry.fizz(&["scale", "agent=2"]).expect_success();
    telemetry.wait_until("two agents push samples", |telemetry| {
        let log = telemetry.fizz(&["logs", "agent"]).expect_success().stdout;
        ["agent-1", "agent-2"].iter().all(|agent| {
            log.lines().any(|line| line.starts_with(agent) && line.contains("pushed: "))
        })
    });
    assert_eq!(telemetry.fizz(&["exec", "-T", "store", "sh", "-c", "exit 3"]).code, 3);
    assert_eq!(telemetry.ps().len(), 4);
    telemetry.down();
}

#[test]
fn the_queue_example_processes_tasks_and_scales_down() {
    let mut queue = Stack::example("queue");
    queue.set("QUEUE_PORT", QUEUE_PORT);
    queue.up();
    let tasks = format!("http://127.0.0.1:{QUEUE_PORT}/cgi-bin/tasks");
    assert!(http_get(&[&format!("{tasks}?count")]).trim().parse::<u32>().is_ok());
    queue.wait_until("a task is done", |queue| {
        queue.fizz(&["logs", "consumer"]).expect_success().stdout.contains("done ")
    });
    assert_eq!(queue.exec("consumer-1", "cat /tmp/state"), "ready");
    assert_eq!(queue.running().len(), 6);

    // A changed number in `.env` replaces only the producers.
    let before = queue.running();
    queue.edit(".env", "PRODUCE_EVERY_SECONDS=1", "PRODUCE_EVERY_SECONDS=3");
    queue.up().stderr_contains(&[
        "~ service producer: replaced",
        "environment.EVERY_SECONDS  \"1\" -> \"3\"",
        "(2 services unchanged)",
    ]);
    assert_eq!(queue.changed_since(&before), ["queue-producer-1", "queue-producer-2"]);

    let before = queue.running();
    queue.fizz(&["scale", "consumer=1"]).expect_success();
    queue.wait_until("one consumer is left", |queue| {
        queue.running().keys().filter(|name| name.contains("consumer")).count() == 1
    });
    assert_eq!(queue.changed_since(&before), [""; 0]);
    assert_eq!(queue.fizz(&["exec", "-T", "broker", "sh", "-c", "exit 42"]).code, 42);
    let containers: Vec<_> = queue.ps();
    assert!(
        containers
            .iter()
            .all(|container| container["project"] == "queue" && container["state"] != "failed"),
        "{containers:#?}"
    );
    queue.down();
}

mod smoke {
    use super::*;

    #[test]
    fn the_shop_example_can_be_used_changed_scaled_and_removed() {
        let mut shop = Stack::example("shop");
        shop.set("SHOP_PORT", SHOP_PORT);
        shop.up().stderr_contains(&["Plan for shop (new project):", "+ service web: created"]);
        let url = format!("http://127.0.0.1:{SHOP_PORT}");
        assert!(http_get(&[&url]).contains("<h1>Shop</h1>"));
        let items = format!("{url}/cgi-bin/items");
        let page = http_get(&["--post-data", "lamp", &items]);
        assert!(page.contains("We have") && page.contains("lamp"), "{page}");

        // A changed variable replaces only the container that uses it.
        let before = shop.running();
        shop.set("SHOP_GREETING", "Fresh today");
        shop.up().stderr_contains(&[
            "~ service app: replaced",
            "environment.GREETING  \"We have\" -> \"Fresh today\"",
            "(3 services unchanged)",
        ]);
        assert_eq!(changed_shop_containers(&shop, &before), ["shop-app-1"]);
        let page = http_get(&[&items]);
        assert!(page.contains("Fresh today") && page.contains("lamp"), "{page}");

        // A changed config file replaces the web server.
        let before = shop.running();
        shop.edit("compose.yaml", "<p>The goods:", "<p>All goods:");
        shop.up().stderr_contains(&["~ service web: replaced", "its contents changed"]);
        assert_eq!(changed_shop_containers(&shop, &before), ["shop-web-1"]);
        assert!(http_get(&[&url]).contains("All goods"));

        let before = shop.running();
        shop.fizz(&["scale", "app=3"]).expect_success();
        shop.wait_until("three applications are healthy", |shop| healthy_count(shop, "app") == 3);
        assert_eq!(changed_shop_containers(&shop, &before), ["shop-app-2", "shop-app-3"]);
        shop.fizz(&["scale", "app=1"]).expect_success();
        shop.wait_until("one application is left", |shop| healthy_count(shop, "app") == 1);
        assert_eq!(changed_shop_containers(&shop, &before), [""; 0]);

        assert!(shop.fizz(&["logs", "web"]).expect_success().stdout.contains("response:200"));
        let output = shop.fizz(&["exec", "-T", "db", "sh", "-c", "cat /data/items; exit 7"]);
        assert_eq!((output.code, output.stdout.as_str()), (7, "lamp\n"), "{}", output.stderr);

        let jobs: Vec<_> =
            shop.ps().into_iter().filter(|container| container["service"] == "migrate").collect();
        assert_eq!(jobs.len(), 1);
        assert_values(&jobs[0], &[("/state", "stopped".into()), ("/exit_code", 0.into())]);
        shop.down();
    }
}
