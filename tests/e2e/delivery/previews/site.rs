//! A project with a page, data and previews, and what its visitors see.

use std::sync::Arc;

use serde_json::Value;

use crate::{
    cluster::access::api_address,
    delivery::{lab::Lab, project::Project},
};

/// The real project. Its last key is `services`, so a branch can append one.
pub(super) const REAL: &str = "
volumes: {data: {name: shop_data}}
services:
  web:
    <<: *idle
    command: [httpd, -f, -h, /www]
    environment: {WORD: $WORD}
    ports: ['8080:80']
    volumes: ['./www:/www:ro', 'data:/data']
    x-fizz: {http: shop.test}
";

const PAGE: &str = "#!/bin/sh\nprintf 'Content-Type: text/plain\\n\\nword %s, cookies %s.' \"$WORD\" \"$HTTP_COOKIE\"\n";

pub(super) struct Site {
    pub(super) shop: Project,
}

pub(super) struct Preview {
    pub(super) project: String,
    pub(super) host: String,
}

impl Site {
    /// Deploys the real project, and gives the branches `feature/*` previews with these further options.
    pub(super) fn new(lab: Arc<Lab>, options: &[&str]) -> Self {
        Self::with_compose(lab, REAL, options)
    }

    /// The same for a project that extends [`REAL`].
    pub(super) fn with_compose(lab: Arc<Lab>, compose: &str, options: &[&str]) -> Self {
        let shop = Project::in_lab(lab, "shop");
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key";
        let authority = format!("openssl req -x509 {key} -subj /CN=Test -out ca.pem 2>&1");
        shop.lab.shell("a", &format!("{authority}; fizz cert add ca.pem ca.key --authority test"));
        shop.repository.write("www/cgi-bin/page", PAGE);
        shop.lab.shell("a", "chmod +x shop.git/www/cgi-bin/page");
        shop.repository.commit_compose(compose);
        shop.run(&["env", "set", "WORD=real"]);
        let site = Self { shop };
        site.configure(options);
        site
    }

    /// Gives the branches `feature/*` previews with these further options.
    pub(super) fn configure(&self, options: &[&str]) -> String {
        let previews = ["--trusted", "--previews", "feature/*", "--preview-domain", "preview.test"];
        self.shop.add(&[&previews, options].concat())
    }

    /// Runs a script in a service of a preview.
    #[track_caller]
    pub(super) fn exec(&self, preview: &str, service: &str, script: &str) -> String {
        self.shop.lab.nodes.run("a", &["-p", preview, "exec", "-T", service, "sh", "-c", script])
    }

    /// Checks that these nodes have no copy that is not masked yet, and no container of a mask.
    pub(super) fn assert_nothing_is_unmasked(&self, names: &[&str]) {
        for node in names {
            let all = self.shop.lab.shell(node, "docker volume ls; docker ps -a; ls -AR /srv");
            assert!(!all.contains("unmasked") && !all.contains("fizz-mask"), "{node}: {all}");
        }
    }

    /// Gives a new branch a commit with this Compose file, and with the files that were written since the last commit.
    pub(super) fn push(&self, branch: &str, compose: &str) {
        let repository = &self.shop.repository;
        // `HEAD` is the default branch, which a poll may read at any time.
        repository.write("branch", branch);
        repository.write_compose(compose);
        repository.git(&["add", "--all"]);
        let tree = repository.git(&["write-tree"]);
        let commit = repository.git(&["commit-tree", &tree, "-p", "main", "-m", "Try something"]);
        repository.git(&["branch", "--force", branch, &commit]);
        repository.git(&["reset", "--hard"]);
    }

    /// Waits until the preview of a branch has deployed its commit, or has failed. Returns it with its source.
    pub(super) fn wait_for_result(&self, branch: &str) -> (Value, Value) {
        let mut found = (Value::Null, Value::Null);
        let find = |list: Value, key: &str, value: &Value| {
            list.as_array()
                .unwrap()
                .iter()
                .find(|it| it[key] == *value)
                .cloned()
                .unwrap_or_default()
        };
        self.shop.lab.nodes.wait_until(&format!("the preview of {branch} has a result"), || {
            let preview = find(self.shop.json(&["git", "previews"]), "branch", &branch.into());
            let source = find(self.shop.json(&["git", "ls"]), "project", &preview["project"]);
            let has_ended = source["state"] == "failed"
                || source["state"] == "current" && preview["hosts"][0].is_string();
            let is_done = has_ended && source["commit"]["id"] == preview["commit"];
            found = (preview, source);
            is_done
        });
        found
    }

    pub(super) fn wait_for_preview(&self, branch: &str) -> Preview {
        let (preview, source) = self.wait_for_result(branch);
        assert_eq!(source["state"], "current", "{source}");
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let preview =
            Preview { project: text(&preview["project"]), host: text(&preview["hosts"][0]) };
        self.wait_for_response(&preview.host, "/", "", "x-robots-tag");
        preview
    }

    /// The head and the body of a response of node `a`.
    pub(super) fn get(&self, host: &str, path: &str, cookies: &str) -> String {
        let address = self.shop.lab.nodes.ip("a");
        let curl = format!("curl -si --noproxy '*' --cacert ca.pem --resolve {host}:443:{address}");
        self.shop
            .lab
            .shell("a", &format!("{curl} -H 'Cookie: {cookies}' https://{host}{path} || true"))
    }

    pub(super) fn wait_for_response(
        &self,
        host: &str,
        path: &str,
        cookies: &str,
        part: &str,
    ) -> String {
        let mut response = String::new();
        self.shop.lab.nodes.wait_until(&format!("{host} responds with `{part}`"), || {
            response = self.get(host, path, cookies);
            response.contains(part)
        });
        response
    }

    /// Asks for a pass, as the console does.
    pub(super) fn pass(&self, token: &str, project: &str, host: &str) -> Value {
        let url = format!(
            "https://{}/v1/previews/{project}/visits",
            api_address(&self.shop.lab.nodes, "a")
        );
        let curl = format!("curl -sk --noproxy '*' -H 'Authorization: Bearer {token}'");
        self.shop
            .lab
            .shell("a", &format!("{curl} --json '{{\"host\": \"{host}\"}}' {url}"))
            .parse()
            .unwrap()
    }

    /// Waits until no preview is listed, and checks that neither the cluster nor the nodes have anything of one.
    pub(super) fn wait_until_nothing_is_left(&self, names: &[&str]) {
        let lab = &self.shop.lab;
        let is_empty = || self.shop.json(&["git", "previews"]).as_array().unwrap().is_empty();
        lab.nodes.wait_until("all previews are removed", is_empty);
        let listings = "for list in 'ls -a' 'git ls' 'volume ls' 'secret ls' 'cert ls' 'http ls' 'image ls' status; do \
                        fizz $list; done; for kind in 'container ls -a' 'volume ls' 'network ls' 'image ls'; do \
                        docker $kind; done; ls /srv/fizz || true";
        for node in names {
            let left = lab.shell(node, listings);
            assert!(
                !left.contains("feature") && !left.contains("fizz.internal/base/"),
                "{node}: {left}"
            );
        }
    }
}
