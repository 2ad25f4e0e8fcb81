//! The tags `!reset` and `!override`, with which a file removes or replaces values of earlier files.
//!
//! Before a tree is merged, both tags are removed from it and returned as a list of paths. The values at these paths
//! are removed from the merged model of the earlier files; then the ordinary merge adds the values of `!override`.

use super::tree::{Node, Path, PathRef, PathSegment, Tag, Value};

/// Removes the tags and the values with `!reset` from a tree. Returns the paths of the tagged values.
pub(super) fn take_resets(root: &mut Node) -> Vec<Path> {
    let mut paths = Vec::new();
    root.tag = None;
    take_tags(root, &PathRef::default(), &mut Some(&mut paths));
    paths
}

/// Removes the tags below a value. `paths` is `None` inside lists and inside tagged values, whose paths are not needed.
fn take_tags(node: &mut Node, path: &PathRef<'_>, paths: &mut Option<&mut Vec<Path>>) {
    match &mut node.value {
        Value::Map(map) => map.retain(|key, entry| {
            let path = path.key(key);
            let tag = entry.node.tag.take();
            match (tag, &mut *paths) {
                (Some(_), Some(paths)) => {
                    take_tags(&mut entry.node, &path, &mut None);
                    paths.push(Path::from(&path));
                }
                _ => take_tags(&mut entry.node, &path, paths),
            }
            tag != Some(Tag::Reset)
        }),
        Value::List(list) => list.retain_mut(|item| {
            let tag = item.tag.take();
            take_tags(item, path, &mut None);
            tag != Some(Tag::Reset)
        }),
        Value::Null | Value::Scalar(_) => {}
    }
}

/// Removes the values at these paths from a tree.
pub(super) fn apply(root: &mut Node, paths: &[Path]) {
    for path in paths {
        remove_at(root, path.segments());
    }
}

fn remove_at(node: &mut Node, segments: &[PathSegment]) {
    let [PathSegment::Key(key), remaining @ ..] = segments else { return };
    let Some(map) = node.as_map_mut() else { return };
    match remaining {
        [] => {
            map.remove(key);
        }
        _ => {
            if let Some(entry) = map.get_mut(key) {
                remove_at(&mut entry.node, remaining);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{problem::Problems, tree::SourceId, yaml},
        *,
    };

    fn tree(text: &str) -> Node {
        yaml::parse(text.as_bytes(), SourceId(0), &mut Problems::default()).unwrap().remove(0)
    }

    #[test]
    fn reset_and_override_remove_the_values_of_earlier_files() {
        let text = "a: {b: !reset null, c: !override [1]}\nd: !reset {}\nl: [!reset x, y]\n";
        let mut later = tree(text);
        let paths = take_resets(&mut later);
        let path_texts: Vec<String> = paths.iter().map(ToString::to_string).collect();
        assert_eq!(path_texts, ["a.b", "a.c", "d"]);
        assert!(later.get("d").is_none());
        assert!(later.get("a").unwrap().get("c").is_some());
        assert_eq!(later.get("l").unwrap().as_list().unwrap().len(), 1);

        let mut base = tree("a: {b: 1, c: [2], e: 3}\nd: {f: 4}\n");
        apply(&mut base, &paths);
        assert_eq!(base.get("a").unwrap().as_map().unwrap().keys().collect::<Vec<_>>(), ["e"]);
        assert!(base.get("d").is_none());
    }
}
