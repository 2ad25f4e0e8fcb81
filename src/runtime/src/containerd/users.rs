//! Resolves the names of users and groups by the files of an image (passwd(5), group(5)).

use std::collections::BTreeSet;

/// The user and the groups that a process runs as.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct User {
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// The ids of the supplementary groups.
    pub(super) groups: BTreeSet<u32>,
}

/// Resolves `name`, `uid`, `name:group` or `uid:gid`, and supplementary groups by name or number. `passwd` and `group`
/// are the contents of the image's files.
pub(super) fn resolve_user(
    text: &str,
    extra_groups: &[String],
    passwd: &str,
    group: &str,
) -> Result<User, String> {
    let (name, group_name) = match text.split_once(':') {
        Some((name, group)) => (name, Some(group)),
        None => (text, None),
    };
    let name = if name.is_empty() { "0" } else { name };
    let number = name.parse::<u32>().ok();
    let entry = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|fields| {
        let uid = fields.get(2).and_then(|text| text.parse::<u32>().ok());
        fields.first() == Some(&name) || (number.is_some() && uid == number)
    });
    let field = |index: usize| {
        entry.as_ref().and_then(|entry| entry.get(index)).and_then(|text| text.parse::<u32>().ok())
    };
    let uid = field(2).or(number).ok_or_else(|| {
        format!("user `{name}` is not in the image's /etc/passwd; use another or a UID")
    })?;
    let mut user = User { uid, gid: field(3).unwrap_or(0), groups: BTreeSet::new() };
    match group_name {
        Some(name_or_id) => user.gid = group_id(name_or_id, group)?,
        // If no group is named, the user has all groups that it is a member of.
        None => {
            let user_name = entry.as_ref().and_then(|entry| entry.first().copied()).unwrap_or(name);
            user.groups.extend(groups_of(user_name, group));
        }
    }
    for name_or_id in extra_groups {
        user.groups.insert(group_id(name_or_id, group)?);
    }
    Ok(user)
}

fn group_id(name: &str, group: &str) -> Result<u32, String> {
    let id = group.lines().find_map(|line| {
        let mut fields = line.split(':');
        (fields.next()? == name).then(|| fields.nth(1)?.parse().ok())?
    });
    id.or_else(|| name.parse().ok()).ok_or_else(|| {
        format!("group `{name}` is not in the image's /etc/group; use another or a GID")
    })
}

/// The groups that a user is a member of.
fn groups_of<'a>(name: &'a str, group: &'a str) -> impl Iterator<Item = u32> + 'a {
    group.lines().filter_map(move |line| {
        let fields: Vec<_> = line.split(':').collect();
        let members = fields.get(3)?;
        let is_member = members.split(',').any(|member| member.trim() == name);
        is_member.then(|| fields.get(2)?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/work:/bin/sh\n";
    const GROUP: &str = "root:x:0:\napp:x:1001:\naudio:x:29:app,other\n";

    fn resolve(text: &str, extra_groups: &[&str]) -> Result<(u32, u32, Vec<u32>), String> {
        let extra_groups: Vec<_> = extra_groups.iter().map(|group| (*group).to_owned()).collect();
        let user = resolve_user(text, &extra_groups, PASSWD, GROUP)?;
        Ok((user.uid, user.gid, user.groups.into_iter().collect()))
    }

    #[test]
    fn users_are_resolved_as_by_docker() {
        assert_eq!(resolve("", &[]), Ok((0, 0, vec![])));
        assert_eq!(resolve("app", &[]), Ok((1000, 1001, vec![29])));
        assert_eq!(resolve("1000", &["audio"]), Ok((1000, 1001, vec![29])));
        assert_eq!(resolve("app:audio", &["7"]), Ok((1000, 29, vec![7])));
        assert_eq!(resolve("4242", &[]), Ok((4242, 0, vec![])));
        assert_eq!(resolve("4242:4343", &[]), Ok((4242, 4343, vec![])));
    }

    #[test]
    fn errors_contain_the_unknown_name() {
        assert!(resolve("nobody", &[]).unwrap_err().contains("`nobody`"));
        assert!(resolve("app", &["wheel"]).unwrap_err().contains("`wheel`"));
    }
}
