//! `x-fizz.auto_update`. The nodes ask a registry only every hour, or for `fizz image outdated`.

use super::{
    assert_contains,
    project::Project,
    registry::{OPEN, push},
    repository::web,
};

/// The keys of a service that follows an image of the open registry.
fn following(image: &str, settings: &str) -> String {
    format!("image: '{OPEN}/{image}', x-fizz: {{auto_update: {{{settings}}}}}")
}

pub(super) fn outdated(project: &Project) -> String {
    project.run(&["image", "outdated"])
}

/// Waits until all services are healthy and have their current version.
fn wait_for_rollout(project: &Project) {
    project.run(&["watch"]);
}

mod smoke {
    use super::*;

    #[test]
    fn services_that_share_an_image_follow_its_digest_together() {
        let shop = Project::new("digest");
        push(&shop.lab, "digest:stable", "one");
        let compose = format!(
            "{}  worker: {{<<: *idle, image: '{OPEN}/digest:stable'}}\n  other: *idle\n",
            web(&following("digest:stable", ""))
        );
        shop.up(&compose);
        assert_contains(&shop.run(&["image", "outdated", "--all"]), "current");
        let other = shop.run(&["ps", "-q", "other"]);

        push(&shop.lab, "digest:stable", "two");
        assert_contains(&outdated(&shop), "web,worker");
        shop.wait_for_word("web", "two");
        shop.wait_for_word("worker", "two");
        wait_for_rollout(&shop);
        assert_eq!(shop.history().len(), 2);
        assert_eq!(shop.run(&["ps", "-q", "other"]), other);
        assert!(!outdated(&shop).contains("digest:stable"));

        let containers = shop.containers();
        shop.up(&compose);
        assert_eq!(shop.containers(), containers);
    }
}

mod deep {
    use super::*;
    use crate::delivery::{lab::Lab, registry};

    #[test]
    fn a_cluster_ignores_a_rebuild_for_another_platform_until_its_index_is_deleted() {
        let shop = Project::in_lab(Lab::start(&["a", "b"]), "platforms");
        registry::start(&shop.lab);
        // Each node has its own loopback, and either may ask the registry.
        shop.lab.serve("b", "docker-registry serve open.yml", &format!("{OPEN}/v2/"));
        let mut image = push(&shop.lab, "platforms:stable", "one");
        let pinned = image.index.clone();
        let compose =
            web(&(following("platforms:stable", "action: notify") + ", pull_policy: always"));
        shop.up(&compose);
        let containers = shop.containers();
        let has_update = || shop.lab.status().contains("has a newer image");

        image.rebuild_other_platform();
        assert!(!outdated(&shop).contains("platforms:stable"));
        shop.up(&compose);
        assert_eq!(shop.containers(), containers);
        assert!(!has_update());

        image.delete_index(&pinned);
        assert_contains(&outdated(&shop), "its action is `notify`");
        shop.lab.nodes.wait_until("the status has the image", has_update);
        shop.up(&compose);
        assert_eq!(shop.json(&["image", "outdated", "--all"])[0]["digest"], image.index);
    }

    #[test]
    fn a_patch_keeps_its_suffix_and_a_later_up_keeps_it_or_warns() {
        let shop = Project::new("patch");
        for tag in [
            "1.2.3-alpine",
            "1.2.9-alpine",
            "1.2.10-alpine",
            "1.2.11",
            "1.3.0-alpine",
            "2.0.0-alpine",
        ] {
            push(&shop.lab, &format!("patch:{tag}"), tag);
        }
        let compose = web(&following("patch:1.2.3-alpine", "track: patch"));
        shop.up(&compose);
        shop.wait_for_word("web", "1.2.10-alpine");
        wait_for_rollout(&shop);
        let containers = shop.containers();
        assert_contains(&shop.up(&compose), "keeps the newer image");
        assert_eq!(shop.containers(), containers);

        let output = shop.up(&web(&format!("image: '{OPEN}/patch:1.2.3-alpine'")));
        assert_contains(&output, "is an earlier image");
        assert_eq!(shop.word(), "1.2.3-alpine");
        let listed = outdated(&shop);
        assert_contains(&listed, "1.3.0-alpine");
        assert_contains(&listed, "it has no `x-fizz.auto_update`");
    }

    #[test]
    fn a_later_commit_keeps_an_updated_image() {
        let shop = Project::new("minor");
        push(&shop.lab, "minor:1.0.0", "one");
        let keys = following("minor:1.0.0", "track: minor");
        shop.repository.commit_compose(&web(&keys));
        shop.add(&[]);
        push(&shop.lab, "minor:1.1.0", "two");
        outdated(&shop);
        shop.wait_for_word("web", "two");
        assert_contains(&shop.sync(), "up to date");
        shop.repository.commit_compose(&web(&format!("{keys}, environment: {{PAGE: new}}")));
        shop.sync();
        assert_eq!(shop.exec("web", "echo $WORD $PAGE"), "two new");
    }

    #[test]
    fn an_update_waits_for_its_age_its_action_and_stopped_services() {
        let shop = Project::new("held");
        push(&shop.lab, "held:stable", "one");
        let up = |settings: &str| shop.up(&web(&following("held:stable", settings)));
        up("min_age: 3d");
        push(&shop.lab, "held:stable", "two");
        assert_contains(&outdated(&shop), "waits for its `min_age`");

        up("action: notify");
        assert_contains(&outdated(&shop), "its action is `notify`");
        shop.lab.nodes.wait_until("the status has the image", || {
            shop.lab.status().contains("held:stable has a newer image")
        });
        assert_eq!(shop.word(), "one");

        up("min_age: 5s");
        shop.wait_for_word("web", "two");
        wait_for_rollout(&shop);

        shop.run(&["stop"]);
        push(&shop.lab, "held:stable", "three");
        shop.lab.nodes.wait_until("the image is old enough", || {
            outdated(&shop).contains("waits for stopped services")
        });
        shop.run(&["start"]);
        shop.wait_for_word("web", "three");
    }

    #[test]
    fn a_service_with_data_is_updated_only_with_a_snapshot() {
        let shop = Project::new("stateful");
        push(&shop.lab, "stateful:stable", "one");
        let up = |snapshot: bool| {
            let settings =
                format!("x-fizz: {{auto_update: {{}}, update: {{snapshot: {snapshot}}}}}");
            let keys =
                format!("image: '{OPEN}/stateful:stable', volumes: ['data:/data'], {settings}");
            shop.up(&(web(&keys) + "volumes: {data: {}}"));
        };
        up(false);
        shop.exec("web", "echo before >/data/rows");
        push(&shop.lab, "stateful:stable", "two");
        assert_contains(&outdated(&shop), "web has data, but no `x-fizz.update.snapshot`");
        shop.lab.nodes.wait_until("the status has the image", || {
            shop.lab.status().contains("stateful:stable has a newer image")
        });
        assert_eq!(shop.word(), "one");

        up(true);
        shop.wait_for_word("web", "two");
        wait_for_rollout(&shop);
        shop.exec("web", "echo after >/data/rows");
        shop.run(&["rollback", "--with-data", "--yes"]);
        shop.wait_for_word("web", "one");
        assert_eq!(shop.exec("web", "cat /data/rows"), "before");
        assert_contains(&outdated(&shop), "it is skipped");
    }

    #[test]
    fn a_failed_update_is_rolled_back_and_skipped() {
        let shop = Project::new("skipped");
        push(&shop.lab, "skipped:stable", "one");
        let check = "healthcheck: {test: 'test $$WORD != bad', interval: 1s, retries: 1}";
        shop.up(&web(&format!("{}, {check}", following("skipped:stable", ""))));
        push(&shop.lab, "skipped:stable", "bad");
        outdated(&shop);
        shop.lab.wait_for_problem(&format!(
            "skipped could not be updated to image {OPEN}/skipped:stable, and was rolled back"
        ));
        shop.wait_for_word("web", "one");
        assert_contains(&outdated(&shop), "it is skipped, as it was rolled back");

        push(&shop.lab, "skipped:stable", "two");
        outdated(&shop);
        shop.wait_for_word("web", "two");
        assert_eq!(shop.history().iter().filter(|it| it["automatic"].is_string()).count(), 2);
    }
}
