//! A hash of everything that a build reads, by which an unchanged image is recognized on any machine.

use std::{io, path::Path, thread};

use fizz_model::spec::ServiceSpec;
use sha2::{Digest, Sha256};

use super::{
    build_context::BuildContext,
    build_request::{BuildFlags, plan_build},
    build_sources::{producer, used_images},
};
use crate::{error::Error, project::Project};

/// How many images may be built on each other. A cycle ends here, and the build reports it.
const DEPTH_MAX: usize = 8;

/// The hash of a service's `build`, its context without the ignored files, and the builds of its base images.
#[doc(hidden)]
pub fn build_inputs(project: &Project, service: &ServiceSpec) -> Result<[u8; 32], Error> {
    let mut hash = Sha256::new();
    let mut level = vec![service];
    for _ in 0..DEPTH_MAX {
        let mut bases = vec![];
        for service in level {
            let Some(build) = project.build_of(service.name.as_str()) else { continue };
            let plan = plan_build(service, build, &BuildFlags::default())?;
            hash.update(format!("{} {build}\n", service.container.image));
            hash.update(format!("{:?}\n", plan.platforms));
            let context = BuildContext::open(Path::new(&plan.context), &plan.dockerfile)?;
            hash_context(&context, &mut hash)
                .map_err(Error::io(format!("can't read the build context of {}", service.name)))?;
            bases.extend(
                used_images(project, build, &plan)
                    .iter()
                    .filter_map(|image| producer(project, image)),
            );
        }
        bases.sort_by_key(|it| &it.name);
        bases.dedup_by_key(|it| &it.name);
        level = bases;
    }
    Ok(hash.finalize().into())
}

/// Hashes the archive that a build would get, without the times of its files.
fn hash_context(context: &BuildContext, hash: &mut Sha256) -> io::Result<()> {
    let (reader, writer) = io::pipe()?;
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut tar = tar::Builder::new(writer);
            context.write(&mut tar).and_then(|()| tar.finish())
        });
        let mut archive = tar::Archive::new(reader);
        for entry in archive.entries()? {
            let mut entry = entry?;
            let facts = (entry.path()?, entry.link_name()?, entry.header().mode()?, entry.size());
            hash.update(format!("{facts:?}\n"));
            io::copy(&mut entry, hash)?;
        }
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        writing.join().map_err(|_| io::Error::other("its reader has failed"))?
    })
}
