//! Plans and deploys a project.
//!
//! [`plan`] changes nothing. Its result says what a deployment would change, so that the caller can show it, ask for
//! confirmation, or stop. [`deploy`] carries out that plan, and fails if the project has changed in the meantime.

use std::collections::BTreeMap;

use fizz_compose::problem::Problems;
use fizz_model::spec::ServiceSpec;
use fizz_wire::{Deploy, Deployed, Plan, ProblemKind};
use futures_util::future::BoxFuture;

use crate::{
    api::Client,
    error::Error,
    images::{
        credentials, engine_images,
        event::OnImageEvent,
        image_catalog::ImageCatalog,
        pins,
        proxies::DockerProxies,
        pull::{self, ImageAction, ImageOptions, ImageSources},
        shared_names,
    },
    project::Project,
};

/// The options of a deployment, which are those of `fizz up`.
#[derive(Clone, Debug, Default)]
pub struct DeployOptions {
    /// The services to deploy. If empty, all services.
    pub services: Vec<String>,
    /// Do not deploy the dependencies of these services.
    pub no_deps: bool,
    /// Recreate containers even if nothing changed.
    pub force_recreate: bool,
    /// Recreate dependencies even if nothing changed.
    pub always_recreate_deps: bool,
    /// Keep the containers that exist.
    pub no_recreate: bool,
    /// Remove the deployed services that the project no longer has.
    pub remove_orphans: bool,
    /// Create the containers, but start none.
    pub no_start: bool,
    /// The numbers of replicas that replace those of the files, by service.
    pub scale: BTreeMap<String, u32>,
    /// How long replaced containers may take to stop.
    pub timeout_ms: Option<u64>,
    /// Replace anonymous volumes by new ones.
    pub renew_anon_volumes: bool,
    /// Take over the data of the project's Docker Compose containers. The caller must set those containers aside
    /// between [`prepare`] and [`submit`].
    pub adopt: bool,
    /// Deploy even if the node reaches fewer than half of the nodes.
    pub force: bool,
    /// When images are pulled and built.
    pub images: ImageOptions,
}

impl DeployOptions {
    /// The request for a deployment with the project's secrets, but without credentials and pinned images.
    #[must_use]
    pub fn request(&self, project: &Project) -> Deploy {
        Deploy {
            model: project.model.clone(),
            secrets: project.secrets.clone(),
            working_dir: project.folder.display().to_string(),
            files: project.files.iter().map(|path| path.display().to_string()).collect(),
            services: self.services.clone(),
            no_deps: self.no_deps,
            force_recreate: self.force_recreate,
            always_recreate_deps: self.always_recreate_deps,
            no_recreate: self.no_recreate,
            remove_orphans: self.remove_orphans,
            no_start: self.no_start,
            scale: self.scale.clone(),
            timeout_ms: self.timeout_ms,
            renew_anon_volumes: self.renew_anon_volumes,
            adopt: self.adopt,
            force: self.force,
            ..Deploy::default()
        }
    }

    /// The services that the deployment changes.
    pub fn affected_services<'a>(
        &self,
        project: &'a Project,
    ) -> Result<Vec<&'a ServiceSpec>, Error> {
        if self.no_deps {
            project.services(&self.services)
        } else {
            project.with_dependencies(&self.services)
        }
    }
}

/// A deployment that is planned, but not carried out yet.
#[derive(Debug)]
pub struct PlannedDeployment<'a> {
    /// What the deployment would change, from the daemon's dry run.
    pub plan: Plan,
    /// The request that was planned.
    pub request: Deploy,
    project: &'a Project,
    services: Vec<&'a ServiceSpec>,
    images: ImageOptions,
    catalog: ImageCatalog,
    to_build: Vec<String>,
}

impl PlannedDeployment<'_> {
    /// The services whose images are built first. The plan can't tell whether those images change.
    #[must_use]
    pub fn services_to_build(&self) -> &[String] {
        &self.to_build
    }

    /// The Compose keys that this deployment ignores. They are warnings, or errors in a strict project.
    #[must_use]
    pub fn ignored_keys(&self) -> &Problems {
        if self.plan.overlay {
            &self.project.ignored_with_mesh
        } else {
            &self.project.ignored_without_mesh
        }
    }
}

/// Collects the registry credentials, pins the images that exist, and has the daemon plan the deployment.
///
/// A project that cannot run still has a plan, whose `errors` say why.
pub async fn plan<'a>(
    client: &Client,
    project: &'a Project,
    options: &DeployOptions,
) -> Result<PlannedDeployment<'a>, Error> {
    plan_boxed(client, project, options).await
}

#[inline(never)]
fn plan_boxed<'a: 'f, 'f>(
    client: &'f Client,
    project: &'a Project,
    options: &'f DeployOptions,
) -> BoxFuture<'f, Result<PlannedDeployment<'a>, Error>> {
    Box::pin(async move {
        let services = options.affected_services(project)?;
        let mut request = options.request(project);
        request.credentials = pull::credentials_for(client, &services).await?;
        credentials::warn_of_expiry(client, &request.credentials).await?;
        let local_images = pull::find_images(client, &services).await?;
        request.images = pins::pin_images(&services, &local_images);
        let catalog = ImageCatalog::read(client, &services).await?;
        catalog.pin_for_plan(&services, &local_images, &mut request.images);
        let action_of = |service: &ServiceSpec| {
            pull::action_of(project, service, &options.images, &catalog, &local_images)
        };
        let mut not_pulled = services.clone();
        not_pulled.retain(|service| action_of(service) != ImageAction::Pull);
        let Deploy { images, credentials, .. } = &mut request;
        let to_share =
            engine_images::find(client, project, &not_pulled, &local_images, images, credentials)
                .await?;
        for image in &to_share {
            image.pin_for_plan(images);
        }
        shared_names::warn(client, project, &services);
        shared_names::keep_deployed_images(client, project, &services, &mut request.images).await?;
        request.inactive = deployed_inactive(client, project).await?;
        let mut plan_result = plan_with_files(client, project, &mut request).await;
        // A daemon of an earlier version rejects `inactive`. Without it, the daemon treats these services as orphans.
        if !request.inactive.is_empty()
            && plan_result.as_ref().is_err_and(|error| error.is_kind(&ProblemKind::Body))
        {
            request.inactive.clear();
            if std::mem::take(&mut request.remove_orphans) {
                client.warn(
                    "the daemon is too old to tell orphans from services with inactive profiles; orphans are kept",
                );
            }
            plan_result = plan_with_files(client, project, &mut request).await;
        }
        let mut plan = plan_result?;
        let to_build: Vec<String> = services
            .iter()
            .filter(|service| action_of(service) == ImageAction::Build)
            .map(|it| it.name.to_string())
            .collect();
        let with_placeholder = || to_share.iter().flat_map(|it| &it.services).chain(&to_build);
        forget_images(&mut plan, |name| with_placeholder().any(|service| service == name));
        Ok(PlannedDeployment {
            plan,
            request,
            project,
            services,
            images: options.images,
            catalog,
            to_build,
        })
    })
}

/// Pulls and builds the images, and deploys. It returns once the daemon has stored the deployment, before the
/// containers run; [`wait`](crate::wait()) follows them.
///
/// The daemon refuses a plan whose `data` [needs confirmation](fizz_wire::DataChange::needs_confirmation), unless the client
/// [has consent](Client::with_consent). Services that the plan removes need none.
pub async fn deploy(
    client: &Client,
    planned: PlannedDeployment<'_>,
    on_event: OnImageEvent<'_>,
) -> Result<Deployed, Error> {
    submit(client, &prepare(client, planned, on_event).await?).await
}

/// The first half of [`deploy`], which changes no container: pulls, builds and pins the images. Returns the complete
/// request. It fails if the plan has errors, so that nothing is created of a project that could not run.
pub async fn prepare(
    client: &Client,
    planned: PlannedDeployment<'_>,
    on_event: OnImageEvent<'_>,
) -> Result<Deploy, Error> {
    if planned.ignored_keys().has_errors() {
        return Err(Error::Compose(Box::new(planned.ignored_keys().clone())));
    }
    let PlannedDeployment { plan, mut request, project, services, images, catalog, .. } = planned;
    project.check_errors(&plan.errors)?;
    let sources = ImageSources { credentials: &request.credentials, catalog: &catalog };
    request.images = pull::prepare(client, project, &services, &images, sources, on_event).await?;
    request.if_version = Some(plan.version);
    Ok(request)
}

/// The second half of [`deploy`]: sends a complete request.
pub async fn submit(client: &Client, request: &Deploy) -> Result<Deployed, Error> {
    submit_boxed(client, request).await
}

#[inline(never)]
fn submit_boxed<'a>(
    client: &'a Client,
    request: &'a Deploy,
) -> BoxFuture<'a, Result<Deployed, Error>> {
    Box::pin(async move { client.apply_deployment(request).await })
}

/// Plans a request as it is, without pinning images. It adds the user's proxies to the request, and the content of the
/// project's small files if its networks span several nodes.
pub async fn plan_with_files(
    client: &Client,
    project: &Project,
    request: &mut Deploy,
) -> Result<Plan, Error> {
    let proxies = if project.is_source { None } else { DockerProxies::read(client) };
    if let Some(proxies) = &proxies {
        proxies.add_to_services(&mut request.model);
    }

    let plan = request_plan(client, request).await?;
    if !plan.overlay {
        return Ok(plan);
    }
    let mut plan = match project.project_files.attach_to(&project.model, &project.folder)? {
        Some(model) => {
            request.model = model;
            if let Some(proxies) = &proxies {
                proxies.add_to_services(&mut request.model);
            }
            request_plan(client, request).await?
        }
        None => plan,
    };
    let errors = project.project_files.unsent_errors(&project.spec, &plan);
    plan.errors.extend(errors);
    Ok(plan)
}

#[inline(never)]
fn request_plan<'a>(client: &'a Client, request: &'a Deploy) -> BoxFuture<'a, Result<Plan, Error>> {
    Box::pin(async move {
        let result = client.plan_deployment(request).await;
        result.map(|plan| relative_to_client(client, plan))
    })
}

/// The deployed services whose profiles are now inactive.
async fn deployed_inactive(client: &Client, project: &Project) -> Result<Vec<String>, Error> {
    if project.inactive.is_empty() {
        return Ok(Vec::new());
    }
    let deployment = client.deployment(&project.name).await?;
    let services = deployment.into_iter().flat_map(|deployment| deployment.services);
    Ok(services
        .map(|service| service.name)
        .filter(|name| project.inactive.contains(name))
        .collect())
}

/// Corrects `here` of the services that can run on only one node (`tied`). The daemon sets it if that node is its own.
/// After this call it means the client's machine, which may be another one.
#[must_use]
pub fn relative_to_client(client: &Client, mut plan: Plan) -> Plan {
    if !client.is_local() {
        for service in &mut plan.tied {
            service.here = false;
        }
    }
    plan
}

/// Removes what a plan says about the images of services that are built before it is applied. It was made with the
/// images of the last build.
pub fn forget_images(plan: &mut Plan, is_built: impl Fn(&str) -> bool) {
    for service in plan.services.iter_mut().filter(|service| is_built(&service.service)) {
        service.rolled_back = None;
        for reason in &mut service.reasons {
            reason.after = None;
        }
    }
}
