//! The life of a source, from `fizz git add` to `fizz git rm`.

use super::{assert_contains, lab::Lab, project::Project, repository::web};

mod smoke {
    use super::*;

    #[test]
    fn a_project_follows_its_branch_until_its_source_is_removed() {
        let shop = Project::in_lab(Lab::start(&["a"]), "shop");
        shop.run(&["env", "set", "DOMAIN=shop.example.test"]);
        shop.repository.write("page", "one");
        let keys = "environment: {WORD: $DOMAIN}, volumes: ['./page:/page:ro']";
        let first = shop.repository.commit_compose(&web(keys));
        let output = shop.add(&["--branch", "main"]);
        assert_contains(&output, &format!("Commit {}: Change the project", &first[..7]));
        assert_contains(&output, "shop is up to date.");
        assert_eq!(shop.exec("web", "echo $WORD $(cat /page)"), "shop.example.test one");

        let containers = shop.containers();
        shop.repository.write("README", "A shop");
        shop.repository.commit("Describe the shop");
        assert_contains(&shop.sync(), "Nothing has changed");
        shop.repository.write("compose.yaml", "services: [");
        shop.repository.commit("Break the file");
        assert_contains(&shop.expect_sync_error(), "compose.yaml");
        assert_eq!(shop.containers(), containers);

        shop.repository.write("page", "two");
        let second = shop.repository.commit_compose(&web(keys));
        shop.sync();
        assert_eq!(shop.exec("web", "cat /page"), "two");
        assert_contains(&shop.run(&["git", "ls"]), &second[..7]);
        assert_eq!([first, second].map(|commit| shop.deployments_of(&commit)), [1, 1]);

        shop.run(&["git", "rm"]);
        assert!(shop.source().is_null());
        assert_eq!(shop.exec("web", "cat /page"), "two");
    }
}
