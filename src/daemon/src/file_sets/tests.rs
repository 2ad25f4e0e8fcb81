//! Takes commits through the loader's rules and a real store to directories.

use std::{
    fs,
    os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink},
    path::{Path, PathBuf},
};

use fizz_client::{
    Project,
    project::{Export, FileSet, LocalFiles, MountRules, MountedFiles},
};
use fizz_compose::LoadRequest;
use fizz_model::spec::FileSetUse;
use fizz_registry::{Digest, Store};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{copy::copy, ledger::Ledger, store_set, stored_set::StoredSet, unpack::unpack};

/// A node with the project `shop`.
struct Node {
    folder: TempDir,
    store: Store,
    rules: MountRules,
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

fn sets_of(project: &Project) -> Vec<FileSetUse> {
    FileSetUse::all(&project.service("web").unwrap().container, &project.spec).collect()
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("images")).unwrap();
        let rules = MountRules {
            is_source: true,
            has_file_sets: true,
            may_keep_data: true,
            ..MountRules::default()
        };
        Self { folder, store, rules }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn data(&self, name: &str) -> PathBuf {
        self.path("shop/data").join(name)
    }

    /// The contents of files in `./data`, with `-` for a missing one.
    fn read(&self, names: &str) -> String {
        let texts = names
            .split(' ')
            .map(|name| fs::read_to_string(self.data(name)).unwrap_or("-".to_owned()));
        texts.collect::<Vec<_>>().join(" ")
    }

    /// Loads a commit with these `NAME=TEXT` in `./data`, and stores its sets.
    fn load(&self, volumes: &str, files: &str) -> Result<(Project, MountedFiles), String> {
        let scope = tempfile::tempdir().unwrap();
        let export = Export::new(scope.path().to_owned(), "shop");
        write(
            &export.root.join("compose.yaml"),
            &format!("services: {{web: {{image: web, volumes: [{volumes}]}}}}"),
        );
        for (name, text) in files.split(' ').filter_map(|file| file.split_once('=')) {
            write(&export.root.join("data").join(name), text);
        }
        let request = LoadRequest { working_dir: export.root.clone(), ..LoadRequest::default() };
        let mut project = Project::load_from(request, &LocalFiles::default(), &[], false).unwrap();
        let mounted = project
            .detach(&export, &self.path("shop"), &self.rules)
            .map_err(|it| it.to_string())?;
        for set in &mounted.sets {
            store_set(&self.store, Path::new("/"), set).unwrap();
        }
        Ok((project, mounted))
    }

    /// Copies a commit to `./data`, and returns the files that are reported as kept.
    fn deploy(&self, files: &str) -> Vec<PathBuf> {
        let (project, _) = self.load("./data:/data", files).unwrap();
        let set = StoredSet::open(&self.store, &project.spec.name, &sets_of(&project)[0]).unwrap();
        copy(&set, &self.path("shop"), &self.path("shop/data"), &self.path("ledger")).unwrap()
    }
}

#[test]
fn the_manifest_of_a_set_never_changes() {
    let (_, mounted) = Node::new().load("./data:/data", "a=1").unwrap();
    let set = &mounted.sets[0];
    let expected = format!(
        concat!(
            r#"{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","#,
            r#""artifactType":"application/vnd.fizz.files.v1","#,
            r#""config":{{"mediaType":"application/vnd.oci.empty.v1+json","digest":"{}","size":2}},"#,
            r#""layers":[{{"mediaType":"application/json","digest":"{}","size":{}}},"#,
            r#"{{"mediaType":"application/octet-stream","digest":"{}","size":1}}]}}"#,
        ),
        Digest::of(b"{}"),
        Digest::of(set.list.as_bytes()),
        set.list.len(),
        Digest::of(b"1"),
    );
    assert_eq!(set.manifest, expected);
}

#[test]
fn a_commit_changes_only_what_came_from_git() {
    let node = Node::new();
    let first = "a/updated=1 removed=1 edited=1 both=1 dropped=1 deleted=1";
    assert!(node.deploy(first).is_empty());
    for name in ["edited", "both", "dropped", "a/photo", "added"] {
        write(&node.data(name), "x");
    }
    fs::remove_file(node.data("deleted")).unwrap();
    let second = "a/updated=2 edited=1 both=2 deleted=1 added=2 new=2";
    assert_eq!(node.deploy(second), [node.data("added"), node.data("both")]);
    let all = "a/updated removed edited both dropped deleted a/photo added new";
    assert_eq!(node.read(all), "2 - x x x - x x 2");

    fs::remove_file(node.data("both")).unwrap();
    assert!(node.deploy(second).is_empty());
    assert_eq!(node.read("both"), "2");
    node.deploy(first);
    assert_eq!(node.read(all), "1 1 x 1 x - x x -");
}

#[test]
fn restored_data_gets_the_current_files_and_unknown_data_keeps_its_own() {
    let node = Node::new();
    node.deploy("a=1");
    node.deploy("a=2 b=2");
    fs::rename(node.path("shop/data"), node.path("before")).unwrap();
    write(&node.data("a"), "1");
    assert!(node.deploy("a=2 b=2").is_empty());
    assert_eq!(node.read("a b"), "2 2");

    write(&node.path("ledger"), "damaged");
    assert_eq!(node.deploy("a=3 c=3"), [node.data("a")]);
    assert_eq!(node.read("a b c"), "2 2 3");
}

#[test]
fn a_file_can_become_a_directory_and_back() {
    let node = Node::new();
    for (files, expected) in [("a=1", "1 -"), ("a/b=2", "- 2"), ("a=3", "3 -")] {
        assert!(node.deploy(files).is_empty());
        assert_eq!(node.read("a a/b"), expected);
    }
}

#[test]
fn files_stay_writable_for_the_owner_of_the_data() {
    assert!(nix::unistd::geteuid().is_root(), "this test changes owners, so it needs root");
    let node = Node::new();
    node.deploy("old=1");
    chown(node.data(""), Some(33), None).unwrap();
    chown(node.data("old"), Some(34), None).unwrap();
    fs::set_permissions(node.data("old"), fs::Permissions::from_mode(0o660)).unwrap();
    node.deploy("old=2 new/file=2");
    let found = ["old", "new", "new/file"].map(|name| fs::metadata(node.data(name)).unwrap());
    assert_eq!(
        found.map(|it| (it.uid(), it.mode() & 0o7777)),
        [(34, 0o660), (33, 0o755), (33, 0o644)]
    );
}

#[test]
fn no_link_in_the_data_is_followed() {
    for link in ["shop/data", "shop/data/a", "shop/data/a/changed", "shop/data/a/.fizz-incomplete"]
    {
        let node = Node::new();
        node.deploy("a/changed=1 a/removed=1");
        let outside = ["changed", "removed", ".fizz-incomplete"]
            .map(|it| node.path("outside/data/a").join(it));
        for path in &outside {
            write(path, "1");
        }
        write(&node.data("a/.fizz-incomplete"), "");
        fs::rename(node.path(link), node.path("aside")).unwrap();
        symlink(node.path(&link.replace("shop", "outside")), node.path(link)).unwrap();
        let kept = node.deploy("a/changed=2 a/new=2");
        assert_eq!(kept.is_empty(), link.ends_with("incomplete"), "{link}");
        assert_eq!(outside.map(|path| fs::read_to_string(path).unwrap()), ["1"; 3], "{link}");
        assert!(!node.path("outside/data/a/new").exists(), "{link}");
    }
}

#[test]
fn a_set_is_refused_for_another_project_without_its_mount_or_with_a_path_outside() {
    let node = Node::new();
    let (project, mut mounted) = node.load("./data:/data", "name=").unwrap();
    let mut used = sets_of(&project).remove(0);
    let error = StoredSet::open(&node.store, &"blog".parse().unwrap(), &used).err().unwrap();
    assert!(error.to_string().contains("not files of project blog"), "{error}");

    let mut container = project.service("web").unwrap().container.clone();
    container.mounts.clear();
    assert_eq!(FileSetUse::all(&container, &project.spec).count(), 0);

    let set = mounted.sets.remove(0);
    let list = set.list.replace("\"name\"", "\"../a\"");
    let mut manifest: Value = set.manifest.parse().unwrap();
    manifest["layers"][0]["digest"] = json!(Digest::of(list.as_bytes()));
    let manifest = manifest.to_string();
    node.store.add_artifact(manifest.as_bytes(), &mut [&mut list.as_bytes()]).unwrap();
    used.digest = (&Digest::of(manifest.as_bytes())).into();
    let error = StoredSet::open(&node.store, &project.spec.name, &used).err().unwrap();
    assert!(error.to_string().contains("outside the mount"), "{error}");
}

#[test]
fn a_large_file_stays_out_of_the_model_and_is_verified() {
    let mut node = Node::new();
    let content = "x".repeat(2 << 20);
    let volumes = "'./data/large:/large:ro'";
    let files = format!("large={content}");
    let (project, _) = node.load(volumes, &files).unwrap();
    assert!(project.model.to_string().len() < 1000);
    let open = || StoredSet::open(&node.store, &project.spec.name, &sets_of(&project)[0]).unwrap();
    write(
        &node.path("images/blobs").join(Digest::of(content.as_bytes()).hex()),
        &content.replace('x', "y"),
    );
    assert!(unpack(&open(), &node.path("unpacked")).is_err());
    assert!(!node.path("unpacked").exists());
    node.load(volumes, &files).unwrap();
    unpack(&open(), &node.path("unpacked")).unwrap();
    assert!(fs::read_to_string(node.path("unpacked")).unwrap() == content);

    assert!(node.load("./data:/data", "key=\0GITCRYPT\0").unwrap_err().contains("git-crypt"));
    node.rules.has_file_sets = false;
    assert!(node.load(volumes, &files).unwrap_err().contains("upgrade all nodes"));
}

#[test]
fn a_mount_of_an_earlier_release_stays_as_it_is_until_it_is_marked_as_data() {
    let mut node = Node::new();
    node.rules.has_file_sets = false;
    let (earlier, mounted) = node.load("./data:/data", "a=1").unwrap();
    node.rules.has_file_sets = true;
    node.rules.frozen = mounted.frozen;
    let (project, mounted) = node.load("./data:/data", "a=1").unwrap();
    assert_eq!(project.model, earlier.model);
    assert_eq!(mounted.frozen, node.rules.frozen);
    assert!(project.warnings.to_string().contains("disposable: false"));

    let marked = "{type: bind, source: ./data, target: /data, x-fizz: {disposable: false}}";
    let (project, mounted) = node.load(marked, "a=1").unwrap();
    assert!(sets_of(&project)[0].destination.is_some() && mounted.frozen.is_empty());
}

#[test]
fn a_writable_file_is_data_unless_it_was_deployed_read_only() {
    let mut node = Node::new();
    let (project, _) = node.load("./data/a:/a", "a=1").unwrap();
    assert_eq!(sets_of(&project)[0].destination.as_deref().map(Path::new), Some(&*node.data("a")));
    assert!(project.warnings.to_string().is_empty());

    let (read_only, _) = node.load("'./data/a:/a:ro'", "a=1").unwrap();
    node.rules.frozen.insert(("web".to_owned(), "/a".to_owned()));
    for may_keep_data in [true, false] {
        node.rules.may_keep_data = may_keep_data;
        let (project, mounted) = node.load("./data/a:/a", "a=1").unwrap();
        assert_eq!(project.model, read_only.model);
        assert_eq!(mounted.frozen, node.rules.frozen);
    }
}

fn released_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/0.6").join(name)
}

#[test]
fn a_file_set_of_the_released_0_6_is_read() {
    let node = Node::new();
    let [manifest, list, contents] = ["manifest.json", "list.json", "contents"]
        .map(|name| fs::read(released_path("file-set").join(name)).unwrap());
    let mut config = FileSet::CONFIG;
    node.store
        .add_artifact(&manifest, &mut [&mut config, &mut list.as_slice(), &mut contents.as_slice()])
        .unwrap();
    let used = FileSetUse {
        digest: (&Digest::of(&manifest)).into(),
        destination: Some("/srv/fizz/blog/content".to_owned()),
    };
    let set = StoredSet::open(&node.store, &"blog".parse().unwrap(), &used).unwrap();

    copy(&set, &node.path("shop"), &node.path("shop/data"), &node.path("ledger")).unwrap();
    assert_eq!(node.read("index.html"), "Hello again\n");
    assert_eq!(node.read("site.ini"), "title = The blog\n");
    assert_eq!(fs::read_link(node.data("home.html")).unwrap(), Path::new("index.html"));
    assert_ne!(fs::metadata(node.data("run.sh")).unwrap().mode() & 0o100, 0);
}

#[test]
fn the_copied_files_of_the_released_0_6_are_read_without_loss() {
    let path = released_path("copied-files/blog.json");
    let ledger = Ledger::read(&path).unwrap();
    assert_eq!(json!(ledger), serde_json::from_slice::<Value>(&fs::read(&path).unwrap()).unwrap());

    let kept = &ledger.files[Path::new("/srv/fizz/blog/content/site.ini")];
    assert_eq!(kept.versions.len(), 2);
    assert_eq!(kept.copied.as_ref(), kept.versions.first());
    assert_eq!(kept.skipped.as_ref(), kept.versions.last());
}
