//! `fizz images`: the images of a project's containers.

use std::collections::BTreeSet;

use clap::Args;
use fizz_model::{WallTime, registry};
use fizz_wire::Image;

use crate::{
    containers::container_row::{created_at, short_id},
    error::CliError,
    invocation::Invocation,
    output::{
        format::{ago, decimal_bytes, now, rfc3339_ms},
        rows::{Field, FormatParser, RowFormat},
        table::columns,
    },
};

/// The fields of an image that a Go template in `--format` can use.
const FIELDS: [Field<Image>; 10] = [
    Field("ContainerName", "CONTAINER", |image| image.containers.join(",").into()),
    Field("Repository", "REPOSITORY", |image| repository_and_tag(image).0.into()),
    Field("Tag", "TAG", |image| repository_and_tag(image).1.into()),
    Field("Platform", "PLATFORM", |image| image.platform.clone().into()),
    Field("ID", "IMAGE ID", |image| image.id.clone().into()),
    Field("Size", "SIZE", |image| image.size_bytes.into()),
    Field("Created", "CREATED", |image| rfc3339_ms(image.created_ms).into()),
    Field("CreatedAt", "CREATED AT", |image| created_at(image.created_ms).into()),
    Field("CreatedSince", "CREATED", |image| ago(now(), image.created_ms).into()),
    Field("Digest", "DIGEST", |image| digest(image).into()),
];

/// `fizz images`.
#[derive(Args, Debug)]
pub(crate) struct ImagesArgs {
    /// Services to list images for [default: all]
    pub(crate) services: Vec<String>,
    /// Only display IDs
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Output format: table, json (one entry per image), or a Go template: '{{.ContainerName}} {{.ID}}'
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        default_value = "table",
        hide_possible_values = true,
        value_parser = FormatParser
    )]
    pub(crate) output: RowFormat,
    /// Like --output, but json has one entry per container, as in `docker compose`
    #[arg(
        long,
        value_name = "FORMAT",
        conflicts_with = "output",
        hide_possible_values = true,
        value_parser = FormatParser
    )]
    pub(crate) format: Option<RowFormat>,
}

/// `fizz images`.
pub(crate) async fn images(invocation: &Invocation, args: ImagesArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let containers =
        crate::containers::find_or_empty(invocation, &project, &args.services, true).await?;
    let (mut images, warnings) = invocation.client.images(&project).await?;
    for warning in &warnings {
        invocation.output.warn(warning);
    }
    if !args.services.is_empty() {
        let container_names: BTreeSet<&str> =
            containers.iter().map(|container| container.name.as_str()).collect();
        for image in &mut images {
            image.containers.retain(|container| container_names.contains(container.as_str()));
        }
        images.retain(|image| !image.containers.is_empty());
    }
    let output = &invocation.output;
    if args.quiet {
        let ids: BTreeSet<&str> = images.iter().map(hex_id).collect();
        for id in &ids {
            output.line(id)?;
        }
        return Ok(());
    }
    let is_by_container = args.format.is_some();
    let format = args.format.unwrap_or(args.output);
    let images = match format {
        RowFormat::Template(_) => split_by_container(&images, false),
        RowFormat::Json if is_by_container => split_by_container(&images, true),
        RowFormat::Json | RowFormat::Table => images,
    };
    format.print(output, &FIELDS, &images, |images| images_table(images, now()))
}

/// The image's id without the name of its hash function.
fn hex_id(image: &Image) -> &str {
    image.id.strip_prefix("sha256:").unwrap_or(&image.id)
}

/// Returns one entry for each container of each image, as in `docker compose images`.
///
/// `-o json` has had one entry for each image since the first version. `--format json` once meant the same, but scripts
/// for `docker compose` use it, too, and expect one entry for each container. So its entries have all fields of the
/// image, and `includes_unused` adds the images without containers: scripts that expect images still find all of them.
fn split_by_container(images: &[Image], includes_unused: bool) -> Vec<Image> {
    let mut entries = Vec::new();
    for image in images {
        for name in &image.containers {
            entries.push(Image { containers: vec![name.clone()], ..image.clone() });
        }
        if image.containers.is_empty() && includes_unused {
            entries.push(image.clone());
        }
    }
    // Images without containers come last.
    entries.sort_by_key(|image| (image.containers.is_empty(), image.containers.clone()));
    entries
}

/// A table with one row for each container, as in `docker compose images`.
fn images_table(images: &[Image], now: WallTime) -> String {
    let mut rows: Vec<[String; 7]> = Vec::new();
    for image in images {
        let (repository, tag) = repository_and_tag(image);
        rows.extend(image.containers.iter().map(|container| {
            [
                container.clone(),
                repository.to_owned(),
                tag.to_owned(),
                image.platform.clone(),
                short_id(hex_id(image), false).to_owned(),
                decimal_bytes(image.size_bytes),
                ago(now, image.created_ms),
            ]
        }));
    }
    rows.sort();
    columns(["CONTAINER", "REPOSITORY", "TAG", "PLATFORM", "IMAGE ID", "SIZE", "CREATED"], rows)
}

/// The digest that the image has in the registry of its first name.
fn digest(image: &Image) -> &str {
    let repository = repository_and_tag(image).0;
    let digests = image.digests.iter().filter_map(|digest| digest.split_once('@'));
    digests
        .filter(|(name, _)| *name == repository)
        .map(|(_, digest)| digest)
        .next()
        .unwrap_or("<none>")
}

/// The repository and the tag of the image's first name.
fn repository_and_tag(image: &Image) -> (&str, &str) {
    registry::split_tag(image.references.first().map_or("<none>:<none>", String::as_str))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(images: &[Image], includes_unused: bool) -> Vec<String> {
        split_by_container(images, includes_unused)
            .iter()
            .map(|entry| format!("{} {}", entry.id, entry.containers.join(",")))
            .collect()
    }

    #[test]
    fn images_have_one_entry_for_each_container_as_in_docker_compose() {
        let image = |id: &str, containers: &[&str]| Image {
            id: id.into(),
            containers: containers.iter().map(|name| (*name).to_owned()).collect(),
            ..Image::default()
        };
        let images = [image("b", &["web-2", "db-1"]), image("a", &["web-1"]), image("c", &[])];
        assert_eq!(entries(&images, false), ["b db-1", "a web-1", "b web-2"]);
        assert_eq!(entries(&images, true), ["b db-1", "a web-1", "b web-2", "c "]);
    }

    #[test]
    fn images_are_listed_for_each_container() {
        let image = Image {
            id: "sha256:0123456789abcdef".into(),
            references: vec!["127.0.0.1:5000/web:1.2".into()],
            size_bytes: 4_310_000,
            platform: "linux/amd64".into(),
            containers: vec!["shop-web-2".into(), "shop-web-1".into()],
            ..Image::default()
        };
        let expected = "\
CONTAINER    REPOSITORY           TAG   PLATFORM      IMAGE ID       SIZE     CREATED
shop-web-1   127.0.0.1:5000/web   1.2   linux/amd64   0123456789ab   4.31MB   2 minutes ago
shop-web-2   127.0.0.1:5000/web   1.2   linux/amd64   0123456789ab   4.31MB   2 minutes ago";
        assert_eq!(images_table(&[image], WallTime(120_000)), expected);
    }
}
