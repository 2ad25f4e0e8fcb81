//! `fizz env`.

use std::fs;

use serde_json::json;

use crate::delivery::{assert_contains, project::Project};

#[test]
fn each_change_of_variables_is_deployed() {
    let shop = Project::new("variables");
    shop.repository.write(".env", "FIRST=file\nSECOND=file\n");
    shop.repository.commit_word("${FIRST}/${SECOND}/${DB_PASSWORD:-none}");
    assert_contains(&shop.run(&["env", "set", "FIRST=a=b"]), "once variables follows a repository");
    shop.add(&[]);
    assert_eq!(shop.word(), "a=b/file/none");

    let set = ["-p", shop.name, "env", "set", "DB_PASSWORD"];
    shop.lab.nodes.run_with_input("a", &set, "p$ss {{word}}\n");
    shop.wait_for_word("web", "a=b/file/p$ss {{word}}");
    let listed = shop.run(&["env", "ls"]);
    assert!(listed.contains("DB_PASSWORD") && !listed.contains("p$ss"), "{listed}");

    let file = shop.lab.folder.join("variables.env");
    fs::write(&file, "# A comment\nSECOND=\"two words\"\nDB_PASSWORD='rotated'\n").unwrap();
    shop.run(&["env", "import", file.to_str().unwrap()]);
    shop.wait_for_word("web", "a=b/two words/rotated");

    shop.run(&["env", "unset", "FIRST", "DB_PASSWORD"]);
    shop.wait_for_word("web", "file/two words/none");
    assert_eq!(
        shop.json(&["env", "ls", "--show"]),
        json!([{"name": "SECOND", "value": "two words"}])
    );

    shop.sync();
    let containers = shop.containers();
    shop.run(&["env", "set", "UNUSED=a value that is long"]);
    shop.sync();
    assert_eq!(shop.containers(), containers);
    assert_contains(&shop.expect_error(&["env", "set", "NO NAME=1"]), "name");
}
