//! Decodes `x-fizz.error_page`, the config that the HTTP proxy serves while no replica of a service can.
//!
//! Users write the config's key. A deployment stores `{source: KEY, digest: HASH}`, so that another content is another
//! definition.

use fizz_model::spec::{ConfigSpec, ProjectExtension, ProjectSpec};

use super::keys::mapping_with_keys;
use crate::{
    decode::{cursor::Cursor, declared_names::DeclaredNames},
    tree::Node,
};

const KEY: &str = "error_page";

/// The size of a page. It is part of every version of the project, and of every configuration of the proxies.
const PAGE_BYTES_MAX: usize = 256 << 10;

/// The key of the config that a service names as its page.
pub(crate) fn config_key(service: &Node) -> Option<&str> {
    let page = service.get("x-fizz")?.get(KEY)?;
    page.get("source").unwrap_or(page).as_text()
}

/// Decodes the key of the config. `settings` is the service's `x-fizz`.
pub(crate) fn decode(settings: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<String> {
    let page = settings.key(KEY);
    let key = if page.node()?.as_map().is_some() {
        mapping_with_keys(&page, &["digest", "source"]);
        page.key("source").text().unwrap_or_default()
    } else {
        page.text()?
    };
    if key.is_empty() {
        page.error("names no config; write the name of one of the top-level `configs`");
        return None;
    }
    if !names.is_declared("configs", key) && !names.is_partial() {
        page.error(format!(
            "`{key}` is not declared under the top-level `configs`; declare the file there, as in \
             `maintenance: {{file: ./maintenance.html}}`, and write `{KEY}: maintenance`"
        ));
    }
    Some(key.to_owned())
}

/// Checks that the proxy can serve the pages of a project.
pub(crate) fn check_project(
    root: &Cursor<'_>,
    project: &ProjectSpec,
    extension: &ProjectExtension,
) {
    let services = root.key("services");
    for (name, spec) in &project.services {
        let Some(key) = &extension.of(name).error_page else { continue };
        let Some(config) = project.configs.get(key) else { continue };
        let service = services.key(name.as_str());
        let settings = service.key("x-fizz");
        let page = settings.key(KEY);
        if let Err(fault) = check_content(config) {
            page.error(format!("the config `{key}` {fault}"));
        } else if spec.x_fizz.http.is_empty() {
            page.warn("has no effect, because the service has no route; add `x-fizz.http`");
        }
    }
}

fn check_content(config: &ConfigSpec) -> Result<(), String> {
    let Some(content) = &config.content else {
        return Err("has no content; give it `file` or `content` instead of `external`".to_owned());
    };
    if content.len() > PAGE_BYTES_MAX {
        return Err(format!(
            "is {} bytes, but the limit for a page is {PAGE_BYTES_MAX}; embed fewer or smaller images and fonts",
            content.len()
        ));
    }
    if str::from_utf8(content).is_err() {
        return Err("is not text in UTF-8; save the page as HTML in that encoding".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fizz_model::spec::ExtendedProject;
    use serde_json::{Value, json};

    use super::*;
    use crate::{
        LoadRequest,
        decode::{DecodeMode, extended_project},
        files::MemoryFiles,
        json,
        problem::Problems,
    };

    fn project(settings: &Value, config: &Value) -> (Option<ExtendedProject>, String) {
        let web = json!({"image": "web", "expose": ["80"], "x-fizz": settings});
        let model = json!({"name": "shop", "services": {"web": web}, "configs": {"sorry": config}});
        let mut problems = Problems::default();
        let project = extended_project(&json::to_tree(&model), &mut problems, DecodeMode::Complete);
        (project, problems.to_string())
    }

    #[test]
    fn a_page_is_named_in_the_written_or_the_stored_form() {
        let largest = json!({"content": "x".repeat(PAGE_BYTES_MAX)});
        for page in [json!("sorry"), json!({"source": "sorry", "digest": "0123"})] {
            let (project, problems) =
                project(&json!({"http": "shop.test", "error_page": page}), &largest);
            assert_eq!(problems, "");
            let extension = project.unwrap().extension;
            assert_eq!(extension.of(&"web".parse().unwrap()).error_page.as_deref(), Some("sorry"));
        }
    }

    #[test]
    fn a_page_that_cannot_be_served_is_refused() {
        let text = json!({"content": "<h1>Sorry</h1>"});
        let large = json!({"content": "x".repeat(PAGE_BYTES_MAX + 1)});
        for (page, config, error) in [
            (json!("./sorry.html"), &text, "`./sorry.html` is not declared under the top-level"),
            (json!(""), &text, "names no config"),
            (json!({}), &text, "names no config"),
            (json!({"file": "sorry.html"}), &text, "unknown key"),
            (json!(["sorry"]), &text, "services.web.x-fizz.error_page: "),
            (json!("sorry"), &large, "is 262145 bytes, but the limit for a page is 262144"),
            (json!("sorry"), &json!({"external": true}), "has no content"),
            (json!("sorry"), &json!({"x-fizz-content-base64": "/wAB"}), "is not text in UTF-8"),
        ] {
            let (project, problems) =
                project(&json!({"http": "shop.test", "error_page": page}), config);
            assert!(project.is_none() && problems.contains(error), "{page}: {problems}");
        }
    }

    #[test]
    fn a_page_without_a_route_gets_a_warning() {
        let (project, problems) =
            project(&json!({"error_page": "sorry"}), &json!({"content": "a"}));
        assert!(project.is_some() && problems.contains("the service has no route"), "{problems}");
    }

    #[test]
    fn the_config_of_a_page_counts_as_used() {
        let text = "services: {web: {image: web, x-fizz: {error_page: sorry}}}\n\
                    configs: {sorry: {content: a}, unused: {content: b}}";
        let files = MemoryFiles([("/p/compose.yaml".into(), text.into())].into());
        let request = LoadRequest { working_dir: "/p".into(), ..LoadRequest::default() };
        let model = json::from_tree(&crate::load(&request, &files).unwrap().model);
        assert!(model["configs"].as_object().unwrap().keys().eq(["sorry"]), "{model}");
    }
}
