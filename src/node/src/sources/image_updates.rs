//! Which newer image a service with `x-fizz.auto_update` gets, and when.

use std::{borrow::Borrow, collections::BTreeMap};

use fizz_cluster::state::{
    ClusterState, DesiredState, Failures, ImageCheckRecord, KnownImage, ServiceRecord, Stage,
};
use fizz_model::{
    ImageId, Millis, ProjectName, ScheduledTime, ServiceKey, ServiceName, WallTime,
    registry::{Reference, split_tag},
    spec::{AutoUpdateSpec, ImageSeries, MountKind, ServiceSpec, TagVersion},
};
use serde_json::{Value, json};

use super::{AutomaticRollout, next_failure, provenance::read_key};
use crate::{
    BaseView, DeployRequest, FieldError,
    projects::transition::{Transition, deployed_services},
};

/// The key of a model under which each updated service has the image that its Compose file names.
const ORIGINALS: &str = "x-updated-images";

const KNOWN_MAX: usize = 32;

/// How often a registry is asked, and how long after a scheduled time an update may begin.
const CHECK_INTERVAL: Millis = Millis::from_secs(3_600);
const WINDOW: Millis = Millis::from_secs(3_600);

/// An image that services of a project follow together.
#[derive(Clone, Debug)]
pub struct FollowedImage<'a> {
    /// The project.
    pub project: &'a ProjectName,
    /// The image, as the services name it.
    pub image: &'a str,
    /// The images that may replace it.
    pub series: ImageSeries,
    /// All services of the project that have it.
    pub services: Vec<&'a ServiceSpec>,
    /// The most cautious of their settings.
    settings: AutoUpdateSpec,
    view: &'a BaseView,
}

/// A newer image, and what keeps it from being deployed now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageUpdate<'a> {
    /// The image.
    pub image: &'a KnownImage,
    /// `None`: it is deployed now.
    pub hold: Option<Hold<'a>>,
}

/// Why a newer image is not deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold<'a> {
    /// It reaches `min_age` at this time.
    TooYoung(WallTime),
    /// The project has run it before, and has left it.
    RolledBack,
    /// The action is `notify`.
    Notify,
    /// This service has data, and no snapshot would be made.
    HasData(&'a ServiceName),
    /// A service is stopped, or the project is being updated.
    Busy,
    /// It waits for the next time of the schedule.
    Schedule,
}

impl BaseView {
    /// The images that services follow.
    #[doc(hidden)]
    #[must_use]
    pub fn followed_images(&self) -> Vec<FollowedImage<'_>> {
        let mut followed = vec![];
        for (project, spec) in &self.projects {
            let mut by_image: BTreeMap<&str, AutoUpdateSpec> = BTreeMap::new();
            if spec.services.values().all(|service| service.x_fizz.auto_update.is_none()) {
                continue;
            }
            let transition = Transition::of(&self.state, project);
            let deployed = || spec.services.values().filter(|it| !transition.is_retiring(&it.name));
            for service in deployed() {
                let Some(own) = &service.x_fizz.auto_update else { continue };
                let settings =
                    by_image.entry(&service.container.image).or_insert_with(|| own.clone());
                settings.track = settings.track.min(own.track);
                settings.min_age = settings.min_age.max(own.min_age);
                settings.deploys &= own.deploys;
                settings.schedule = settings.schedule.take().or_else(|| own.schedule.clone());
            }
            followed.extend(by_image.into_iter().filter_map(|(image, settings)| {
                let services =
                    deployed().map(AsRef::as_ref).filter(|it| it.container.image == image);
                let series = ImageSeries::of(image, settings.track).ok()?;
                Some(FollowedImage {
                    project,
                    image,
                    series,
                    services: services.collect(),
                    settings,
                    view: self,
                })
            }));
        }
        followed
    }

    /// Until when the registry of a series must not be asked.
    #[doc(hidden)]
    #[must_use]
    pub fn registry_paused_until(&self, series: &ImageSeries) -> WallTime {
        let registry = series.name.split('/').next();
        let checks =
            self.state.image_checks().iter().filter(|(name, _)| name.split('/').next() == registry);
        checks.map(|(_, check)| check.registry_paused_until).max().unwrap_or_default()
    }
}

impl<'a> FollowedImage<'a> {
    /// What is known of its series.
    #[must_use]
    pub fn check(&self) -> Option<&'a ImageCheckRecord> {
        self.view.state.image_checks().get(&self.series.to_string()).map(AsRef::as_ref)
    }

    /// Whether this node is to ask the registry now.
    #[must_use]
    pub fn is_check_due(&self, now: WallTime) -> bool {
        let failure = self.check().and_then(|check| check.failure.as_ref());
        let checked = self.check().map(|check| check.checked).unwrap_or_default();
        let is_due = match failure {
            Some(failure) => failure.retry_at <= now,
            None => {
                now >= checked + CHECK_INTERVAL
                    || checked < self.last_tick(now)
                    || (checked < self.deployed().min(now) && !self.deployed().is_far_ahead_of(now))
            }
        };
        is_due
            && self.view.registry_paused_until(&self.series) <= now
            && self.view.has_delivery_turn(&self.series.to_string(), failure)
    }

    fn deployed(&self) -> WallTime {
        self.view.state.deployments().get(self.project).map(|it| it.updated).unwrap_or_default()
    }

    fn last_tick(&self, now: WallTime) -> WallTime {
        let schedule = self.settings.schedule.as_ref();
        let tick = schedule
            .and_then(|(schedule, zone)| schedule.last_until(zone, ScheduledTime::from_time(now)));
        tick.map(ScheduledTime::time).unwrap_or_default()
    }

    fn records(&self) -> impl Iterator<Item = &'a ServiceRecord> {
        self.services.iter().filter_map(move |it| {
            let key = ServiceKey { project: self.project.clone(), service: it.name.clone() };
            self.view.state.services().get(&key).map(AsRef::as_ref)
        })
    }

    /// The digest that the services run.
    #[must_use]
    pub fn digest(&self) -> Option<&'a str> {
        self.records().find_map(|record| digest_of(record.template.image.as_ref()?))
    }

    /// The images that are known to be newer than the one that the services run, oldest first.
    fn newer(&self) -> Vec<&'a KnownImage> {
        let Some(check) = self.check() else { return vec![] };
        let first =
            match check.known.iter().rposition(|it| Some(it.digest.as_str()) == self.digest()) {
                Some(own) => next_image(&check.known, own),
                // A user may have deployed an image that is newer than all but what a later check has found.
                None if self.deployed() <= check.checked => last_image(&check.known),
                None => return vec![],
            };
        check
            .known
            .iter()
            .skip(first)
            .filter(|it| !is_lower_version(&it.tag, split_tag(self.image).1))
            .collect()
    }

    /// The image that is to replace the current one, now or later.
    #[must_use]
    pub fn update(&self, now: WallTime) -> Option<ImageUpdate<'a>> {
        let newer = self.newer();
        let state = &self.view.state;
        let mature_at = |it: &KnownImage| it.since + self.settings.min_age;
        let last_run = newer.iter().rposition(|it| {
            self.services.iter().any(|own| has_run(state, self.project, &own.name, &it.digest))
        });
        let last_failed = last_run.map_or(0, |index| next_image(&newer, index));
        let untried = newer.get(last_failed..).unwrap_or_default();
        let Some(image) = untried.iter().rev().copied().find(|it| mature_at(it) <= now) else {
            let young = untried
                .first()
                .map(|image| ImageUpdate { image, hold: Some(Hold::TooYoung(mature_at(image))) });
            return young
                .or(Some(ImageUpdate { image: newer.last()?, hold: Some(Hold::RolledBack) }));
        };
        let is_busy = self.records().any(|it| it.desired_state != DesiredState::Run)
            || state.services_of(self.project).any(|(_, it)| it.rollout.stage != Stage::Done);
        let hold = if !self.settings.deploys {
            Some(Hold::Notify)
        } else if let Some(service) =
            self.services.iter().find(|it| !it.x_fizz.snapshot && self.has_data(it))
        {
            Some(Hold::HasData(&service.name))
        } else if is_busy {
            Some(Hold::Busy)
        } else {
            (self.settings.schedule.is_some() && now > self.last_tick(now) + WINDOW)
                .then_some(Hold::Schedule)
        };
        Some(ImageUpdate { image, hold })
    }

    /// Records include the volumes that an image declares, and mounts include network volumes.
    fn has_data(&self, service: &ServiceSpec) -> bool {
        let mut records = self.view.state.all_data().map(|(_, data)| data);
        let mut mounts = service.container.mounts.iter().filter(|mount| !mount.read_only);
        !service.x_fizz.disposable
            && (records
                .any(|data| data.project == *self.project && data.services.contains(&service.name))
                || mounts.any(|mount| match mount.kind {
                    MountKind::Bind(_) | MountKind::Volume { .. } => {
                        !service.x_fizz.is_disposable(&mount.target)
                    }
                    MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
                }))
    }

    /// The project's model with a newer image, and what the services are to be pinned to.
    #[must_use]
    pub fn updated_model(&self, newer: &KnownImage) -> Option<(Value, String)> {
        let state = &self.view.state;
        let mut model: Value = state.deployments().get(self.project)?.model.parse().ok()?;
        for (service, record) in deployed_services(state, self.project) {
            model["services"][service.as_str()] = record.template.definition.parse().ok()?;
        }
        let (name, tag) = split_tag(self.image);
        let image =
            if tag == newer.tag { self.image.to_owned() } else { format!("{name}:{}", newer.tag) };
        if !model[ORIGINALS].is_object() {
            model[ORIGINALS] = json!({});
        }
        for service in self.services.iter().map(|it| it.name.as_str()) {
            model["services"][service]["image"] = json!(image);
            model[ORIGINALS].as_object_mut()?.entry(service).or_insert_with(|| json!(self.image));
        }
        AutomaticRollout::mark(self.view, self.project, format!("image {image}"), &mut model);
        Some((model, Reference::parse(self.image).ok()?.with_digest(&newer.digest).familiar()))
    }
}

pub(super) fn digest_of(pinned: &ImageId) -> Option<&str> {
    Some(pinned.0.split_once('@')?.1)
}

/// The index of the first entry after those of the image at an index.
fn next_image(known: &[impl Borrow<KnownImage>], index: usize) -> usize {
    let image: &KnownImage = known[index].borrow();
    index + known[index..].iter().take_while(|it| image.is_same_image((*it).borrow())).count()
}

/// The index of the first entry of the last image.
fn last_image(known: &[KnownImage]) -> usize {
    let Some(last) = known.last() else { return 0 };
    known.iter().position(|it| it.is_same_image(last)).unwrap_or_default()
}

fn is_lower_version(tag: &str, other: &str) -> bool {
    TagVersion::parse(tag)
        .zip(TagVersion::parse(other))
        .is_some_and(|(own, other)| own.numbers < other.numbers)
}

/// Whether a kept version of a project has a service with this digest.
pub(super) fn has_run(
    state: &ClusterState,
    project: &ProjectName,
    service: &ServiceName,
    digest: &str,
) -> bool {
    let mut images =
        state.revisions_of(project).filter_map(|(_, it)| it.services.get(service)?.image.as_ref());
    images.any(|image| digest_of(image) == Some(digest))
}

/// The record of a series after a check has found its newest image, and the other digests of the same image. Images that the
/// registry has withdrawn are forgotten.
#[must_use]
pub fn record_image(
    before: Option<&ImageCheckRecord>,
    newest: KnownImage,
    same: &[String],
) -> ImageCheckRecord {
    let checked = newest.since;
    let mut known = before.map(|it| it.known.clone()).unwrap_or_default();
    let earlier = known.iter().find(|it| {
        it.tag == newest.tag && (it.digest == newest.digest || same.contains(&it.digest))
    });
    let newest = KnownImage { since: earlier.map_or(checked, |it| it.since), ..newest };
    match known.iter().position(|it| it.is_same_image(&newest)) {
        Some(index) => known.truncate(index),
        None if known.len() < KNOWN_MAX => {}
        // If the list is full, the oldest ones stay, or a tag that moves often would never reach its `min_age`.
        None => known = known.into_iter().step_by(2).collect(),
    }
    for digest in same.iter().take(KNOWN_MAX) {
        known.push(KnownImage { digest: digest.clone(), ..newest.clone() });
    }
    known.push(newest);
    ImageCheckRecord { checked, known, ..ImageCheckRecord::default() }
}

/// A series of failed checks after one more that a retry would repeat. The next check is at the usual time.
#[must_use]
pub fn permanent_failure(before: Option<&Failures>, reason: &str, now: WallTime) -> Failures {
    Failures { retry_at: now + CHECK_INTERVAL, ..next_failure(before, reason, now) }
}

/// Keeps the images that updates have deployed, as long as the Compose file names the same ones as before. Returns warnings
/// about these, and about each service that does get an earlier version.
pub fn keep_updated_images(
    view: &BaseView,
    project: &ProjectName,
    request: &mut DeployRequest,
) -> Vec<FieldError> {
    let state = &view.state;
    let originals = state.deployments().get(project).and_then(|it| read_key(&it.model, ORIGINALS));
    let originals: BTreeMap<String, String> = originals.unwrap_or_default();
    let mut warnings = vec![];
    let services = request.model["services"].clone();
    for (name, original) in originals {
        let Ok(service) = name.parse::<ServiceName>() else { continue };
        let deployed = view.projects.get(project).and_then(|spec| spec.services.get(&service));
        let record = state
            .services()
            .get(&ServiceKey { project: project.clone(), service: service.clone() });
        let pinned = record.and_then(|record| record.template.image.clone());
        let Some(wanted) = services[&name]["image"].as_str() else { continue };
        let Some(deployed) = deployed else { continue };
        let Some(pinned) = pinned else { continue };
        let running = deployed.container.image.as_str();
        let is_earlier = match request.images.get(&service).filter(|it| **it != pinned) {
            _ if wanted != running => {
                wanted == original || is_lower_version(split_tag(wanted).1, split_tag(running).1)
            }
            Some(image) => digest_of(image).is_none_or(|digest| {
                has_run(state, project, &service, digest) || is_superseded(state, digest)
            }),
            None => false,
        };
        let mut definitions = services.as_object().into_iter().flat_map(|it| it.values());
        let is_followed =
            definitions.any(|it| it["image"] == wanted && it["x-fizz"]["auto_update"].is_object());
        let is_kept = is_followed && wanted == original;
        let message = if !is_earlier {
            None
        } else if is_kept {
            request.model["services"][&name]["image"] = json!(running);
            request.images.insert(service, pinned);
            Some(format!(
                "keeps the newer image of {running} that `x-fizz.auto_update` has deployed"
            ))
        } else {
            Some(format!(
                "is an earlier image than that of {running}, which `x-fizz.auto_update` has deployed"
            ))
        };
        if is_kept && (request.model[ORIGINALS].is_null() || request.model[ORIGINALS].is_object()) {
            request.model[ORIGINALS][&name] = json!(original);
        }
        warnings
            .extend(message.map(|message| FieldError::new(&["services", &name, "image"], message)));
    }
    warnings
}

/// Whether a registry is known to have replaced the image with this digest.
fn is_superseded(state: &ClusterState, digest: &str) -> bool {
    state
        .image_checks()
        .iter()
        .any(|(_, check)| check.known.iter().rev().skip(1).any(|it| it.digest == digest))
}
