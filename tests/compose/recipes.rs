//! Projects that include recipes, and the recipes that ship with Fizz.

use std::{collections::BTreeMap, io, path::Path};

use fizz_client::{Project, images::build_inputs::build_inputs};
use fizz_compose::{
    LoadRequest,
    files::{Files, MemoryFiles},
    load,
    print::{self, Style},
    recipe::Recipe,
};
use fizz_recipes::RECIPES;
use serde_json::json;
use sha2::{Digest, Sha256};

/// Never change the checksum of a released version: the next deployment would replace its users' databases. Put the
/// changed files into the directory of the next version instead.
const CHECKSUMS: [(&str, &str); 4] = [
    ("fizz://postgres:1", "0f8b3f670685451a91157514dd9dad66abd74154a9e6a8d1a12caad0a7687deb"),
    ("fizz://postgres:2", "7faec20a80cf38c1595c040ba3ee68b3744e9b45efe06de96c77a5e38756899d"),
    ("fizz://redis:2", "1bd3488447f28661149f3b0ca5c7a26819c6a6e16918ab4020c314f6b09dfc43"),
    ("fizz://redis:1", "d5bdb9297a472619caf049319f1f5e4d42f3842e18dc8edbf0a4738862a5a5b8"),
];

/// A project's files in a directory.
struct Directory {
    path: &'static str,
    files: MemoryFiles,
    recipes: &'static [Recipe],
}

impl Directory {
    fn new(path: &'static str, compose: &str) -> Self {
        Self { path, files: MemoryFiles::default(), recipes: RECIPES }.with("compose.yaml", compose)
    }

    fn with(mut self, name: &str, text: &str) -> Self {
        self.files.0.insert(Path::new(self.path).join(name), text.into());
        self
    }

    fn request(&self) -> LoadRequest {
        LoadRequest {
            working_dir: self.path.into(),
            project_name: Some("shop".into()),
            ..LoadRequest::default()
        }
    }

    fn project(&self) -> Project {
        Project::load_from(self.request(), self, &[], false)
            .unwrap_or_else(|error| panic!("{error}"))
    }

    #[track_caller]
    fn assert_error(&self, expected: &str) {
        let error =
            Project::load_from(self.request(), self, &[], true).map(drop).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

impl Files for Directory {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.files.read(path)
    }

    fn recipes(&self) -> &[Recipe] {
        self.recipes
    }

    fn exists(&self, path: &Path) -> bool {
        self.files.exists(path)
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.files.is_dir(path)
    }
}

#[test]
fn a_version_of_a_recipe_never_changes() {
    let mut found = BTreeMap::new();
    for recipe in RECIPES {
        let checksum = Sha256::digest(json!(recipe.files).to_string());
        found.insert(recipe.to_string(), hex::encode(checksum));
    }
    let pinned = CHECKSUMS.map(|(recipe, checksum)| (recipe.to_owned(), checksum.to_owned()));
    assert_eq!(found, pinned.into(), "add a new version instead of changing a released one");
}

#[test]
fn a_recipe_is_the_same_in_any_directory_and_equals_its_exported_copy() {
    for recipe in RECIPES {
        let compose = format!("include: [{recipe}]");
        let project = Directory::new("/a", &compose).project();
        let warnings = project.warnings.to_string();
        assert!(warnings.lines().all(|line| line.contains("the newer recipe")), "{warnings}");
        assert_eq!(project.model, Directory::new("/b/c", &compose).project().model);

        let mut exported = Directory::new("/a", "include: [copy/compose.yaml]");
        for (name, text) in recipe.files {
            exported = exported.with(&format!("copy/{name}"), text);
        }
        let copy = exported.project();
        assert_eq!(project.model["configs"], copy.model["configs"]);
        assert_eq!(project.secrets, copy.secrets);
        for (name, service) in &project.spec.services {
            assert_eq!(
                service.container.environment,
                copy.spec.services[name].container.environment
            );
        }
    }
}

#[test]
fn the_printed_model_of_both_recipes_loads_again() {
    let printed = |directory: Directory| {
        let model = load(&directory.request(), &directory).unwrap().model;
        print::yaml(&print::printable(model), Style::Project)
    };
    let text = printed(Directory::new("/a", "include: [fizz://postgres:2, fizz://redis:2]"));
    assert_eq!(printed(Directory::new("/b", &text)), text);
}

#[test]
fn the_services_of_a_recipe_share_one_build_that_reads_no_directory() {
    let project = Directory::new("/missing", "include: [fizz://postgres:1]").project();
    let [db, etcd] = ["db", "etcd"].map(|name| project.service(name).unwrap());
    assert_eq!(db.container.image, "fizz.internal/project/shop/postgres:1");
    assert_eq!(
        build_inputs(&project, db).unwrap().hash,
        build_inputs(&project, etcd).unwrap().hash
    );
    assert!(!project.has_image_key("db"), "it must not be pulled");
}

#[test]
fn variables_and_overrides_apply_to_a_recipe() {
    let compose = "
include: [{path: [fizz://postgres:1, db/more.yaml], env_file: db/variables}]
services:
  db: {environment: {OWN: a}}
  etcd: {image: etcd, build: !reset null}
volumes: {database: {name: old}}
";
    let project = Directory::new("/a", compose)
        .with("db/more.yaml", "services: {db: {env_file: db/own}}")
        .with("db/own", "MORE=b")
        .with("db/variables", "POSTGRES_MEMBERS=3\nPOSTGRES_ARCHIVE_KEY=key")
        .project();
    let db = &project.model["services"]["db"];
    for (name, value) in [("OWN", "a"), ("MORE", "b"), ("POSTGRES_PROJECT", "shop")] {
        assert_eq!(db["environment"][name], value);
    }
    assert_eq!(db["deploy"]["replicas"], 3);
    assert_eq!(project.build_of("etcd"), None);
    assert_eq!(project.model["volumes"]["database"]["name"], "old");
    assert_eq!(project.secrets["postgres_archive_key"], "a2V5");
    assert_eq!(project.secrets["postgres_s3_secret_key"], "");
}

#[test]
fn a_service_with_its_own_image_is_not_merged_into_a_recipe_by_accident() {
    let own = "services: {redis: {image: valkey}}";
    let include = "include: [fizz://redis:1]";
    for directory in [
        Directory::new("/a", &format!("{include}\n{own}")),
        Directory::new("/a", &format!("{include}\nservices: {{redis: {{build: .}}}}")),
        Directory::new("/a", own).with("compose.override.yaml", include),
        Directory::new("/a", "include: [own.yaml, fizz://redis:1]").with("own.yaml", own),
    ] {
        directory.assert_error("fizz://redis:1 also has a service `redis`");
    }
    let deliberate =
        "include: [fizz://redis:1, fizz://redis:1]\nservices: {redis: {image: !override valkey}}";
    assert_eq!(
        Directory::new("/a", deliberate).project().model["services"]["redis"]["image"],
        "valkey"
    );
}

#[test]
fn a_later_version_holds_only_the_files_that_differ() {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/recipes/files");
    for (earlier, later) in RECIPES.iter().zip(&RECIPES[1..]).filter(|(a, b)| a.name == b.name) {
        for (name, text) in earlier.files {
            let is_own = files.join(format!("{}/{}/{name}", later.name, later.version)).exists();
            assert_eq!(later.file(name) != Some(text), is_own, "{name} of {later}");
        }
    }
}

fn with_service(recipe: &str, name: &str, keys: &str) -> Directory {
    let compose =
        format!("include: [fizz://{recipe}]\nservices:\n  {name}: {{{keys}}}\nvolumes: {{old: }}");
    Directory::new("/a", &format!("{compose}\nnetworks: {{back: }}"))
}

#[test]
fn what_is_left_of_a_stock_service_is_refused_if_it_cannot_work() {
    for (keys, error) in [
        ("volumes: [old:/var/lib/postgresql/data]", "keeps its own data in /var/lib/postgresql"),
        ("volumes: [./old:/var/lib//postgresql/]", "keeps its own data in /var/lib/postgresql"),
        ("user: '1000'", "services.db.user: does not work with fizz://postgres:2; remove it"),
        ("entrypoint: [sh]", "services.db.entrypoint: does not work"),
        ("environment: [POSTGRES_MEMBERS=3]", "set it in `.env` instead"),
    ] {
        with_service("postgres:2", "db", keys).assert_error(error);
    }
    with_service("redis:2", "redis", "command: redis-server").assert_error("REDIS_OPTIONS");
    with_service("redis:2", "redis", "volumes: [old:/data]").assert_error("its own data in /data");
}

#[test]
fn the_recipes_own_health_check_stays_unless_a_tag_replaces_it() {
    let db = |keys| {
        let project = with_service("postgres:2", "db", keys).project();
        (project.model["services"]["db"].clone(), project.warnings.to_string())
    };
    let (plain, warnings) = db("volumes: [old:/var/lib/postgresql-dumps], networks: [default]");
    assert_eq!(warnings, "");
    let (stock, warnings) = db(
        "healthcheck: {test: pg_isready, retries: 9}, environment: [PGDATA=/a], networks: [back]",
    );
    for key in ["healthcheck", "environment"] {
        assert_eq!(stock[key], plain[key]);
    }
    for warning in ["healthcheck: is ignored", "PGDATA: is ignored", "to the network `default`"] {
        assert!(warnings.contains(warning), "{warnings}");
    }
    let (own, warnings) =
        db("healthcheck: !override {test: own}, networks: {back: , default: !reset null}");
    assert_eq!((&own["healthcheck"]["test"][1], warnings.as_str()), (&json!("own"), ""));
    assert!(own["networks"].get("default").is_none(), "{}", own["networks"]);
}

#[test]
fn the_variables_of_a_stock_services_env_file_reach_it() {
    let directory = with_service("postgres:2", "db", "env_file: db.env");
    let project = directory.with("db.env", "POSTGRES_USER=docs").project();
    assert_eq!(project.model["services"]["db"]["environment"]["POSTGRES_USER"], "docs");
}

#[test]
fn errors_name_the_recipes_that_exist_and_the_positions_in_them() {
    for (item, error) in [
        ("fizz://redis", "needs a version; use fizz://redis:1"),
        ("fizz://redis:99", "no version `99` of the recipe `redis`; use fizz://redis:1"),
        ("fizz://mysql:1", "no recipe `mysql`; use fizz://postgres:1 or "),
        ("{path: [a.yaml, fizz://redis:1]}", "make it the first path"),
    ] {
        Directory::new("/a", &format!("include: [{item}]")).assert_error(error);
    }
    Directory::new("/a", "include: [fizz://redis:1]")
        .with(".env", "REDIS_MEMBERS=many")
        .assert_error("fizz://redis:1/compose.yaml:");
}

#[test]
fn a_newer_version_is_announced() {
    const FIRST: Recipe = Recipe {
        name: "web",
        version: 1,
        files: &[("compose.yaml", "services: {web: {image: a}}")],
    };
    let recipes = &[FIRST, Recipe { version: 2, ..FIRST }];
    for (version, is_announced) in [(1, true), (2, false)] {
        let directory = Directory {
            recipes,
            ..Directory::new("/a", &format!("include: [fizz://web:{version}]"))
        };
        let warnings = directory.project().warnings.to_string();
        assert_eq!(warnings.contains("the newer recipe fizz://web:2"), is_announced, "{warnings}");
    }
}
