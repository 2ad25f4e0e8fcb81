//! Requests of users to the node.

use std::assert_matches;

use fizz_model::{ContainerId, ImageId};
use serde_json::{Value, json};

use super::{Harness, model, shop};
use crate::{
    DeployRequest, DeploymentPlan, DownRequest, Event, Refusal, Request, RequestId, Response,
    RollbackRequest, RolloutVerb, RunRequest, ServiceVerb,
};

impl Harness {
    /// Deploys these services, like `fizz up`.
    pub(crate) fn up(&mut self, services: Value) -> DeploymentPlan {
        self.deploy(services, |_| ()).unwrap()
    }

    /// Deploys these services, with a build of `web` whose image id repeats `digit`. Returns that id.
    pub(crate) fn up_with_build(&mut self, services: Value, digit: char) -> ImageId {
        let id = ImageId(format!("sha256:{}", digit.to_string().repeat(64)).into());
        let images = [("web".parse().unwrap(), id.clone())].into();
        self.deploy(services, |request| request.images = images).unwrap();
        id
    }

    /// Deploys the services of the last deployment again.
    pub(crate) fn up_again(&mut self) {
        let services = self.last_services.clone();
        self.up(services);
    }

    /// Deploys these services. `change` can change the request before.
    pub(crate) fn deploy(
        &mut self,
        services: Value,
        change: impl FnOnce(&mut DeployRequest),
    ) -> Result<DeploymentPlan, Refusal> {
        self.last_services = services.clone();
        let mut request = DeployRequest { model: model(services), ..DeployRequest::default() };
        change(&mut request);
        match self.request(Request::Deploy(Box::new(request)))? {
            Response::Planned(plan) => Ok(*plan),
            other @ (Response::Done
            | Response::Recorded(_)
            | Response::Explained(_)
            | Response::Moves(_)
            | Response::SecretRotated(_)
            | Response::Rehearsed(_)
            | Response::LockedOut(_)
            | Response::SecretsLocked(_)) => {
                panic!("{other:?}")
            }
        }
    }

    /// Applies an operation to services. An empty list means all.
    pub(crate) fn apply_verb(&mut self, services: &[&str], verb: ServiceVerb) {
        let services = services.iter().map(|service| service.parse().unwrap()).collect();
        self.request(Request::Services(shop(), services, verb)).unwrap();
    }

    /// Like [`Self::apply_verb`], but the services may not exist.
    pub(crate) fn try_apply_verb(&mut self, services: &[&str], verb: ServiceVerb) {
        let services = services.iter().map(|service| service.parse().unwrap()).collect();
        self.try_request(Request::Services(shop(), services, verb));
    }

    /// Removes a service, if it exists.
    pub(crate) fn try_down_service(&mut self, service: &str) {
        self.try_request(Request::Down(DownRequest {
            project: shop(),
            services: vec![service.parse().unwrap()],
            volumes: false,
            images: None,
            grace: None,
        }));
    }

    /// Runs a one-off container of a service, if the service exists.
    pub(crate) fn try_run_one_off(&mut self, service: &str, waits_for_attach: bool) {
        self.try_request(Self::one_off_request(service, waits_for_attach));
    }

    fn try_request(&mut self, request: Request) {
        let response = self.request(request);
        assert_matches!(response, Ok(_) | Err(Refusal::NotFound { .. }));
    }

    /// Removes all containers of `fizz run`.
    pub(crate) fn remove_one_off_containers(&mut self) {
        let view = self.view();
        for container in view.state.containers().filter(|container| container.one_off.is_some()) {
            self.request(Request::Remove { container: container.id, force: true, volumes: true })
                .unwrap();
        }
    }

    /// Rolls back one service or all, to this version or the last one that differs.
    pub(crate) fn roll_back(
        &mut self,
        service: Option<&str>,
        version: Option<u64>,
    ) -> Result<Response, Refusal> {
        self.request(Self::rollback_request(service, version))
    }

    /// The same with `--run-migrations`.
    pub(crate) fn roll_back_with_migrations(
        &mut self,
        service: Option<&str>,
        version: Option<u64>,
    ) -> Result<Response, Refusal> {
        let Request::Rollback(mut request) = Self::rollback_request(service, version) else {
            panic!()
        };
        request.runs_migrations = true;
        self.request(Request::Rollback(request))
    }

    pub(crate) fn rollback_request(service: Option<&str>, version: Option<u64>) -> Request {
        Request::Rollback(Box::new(RollbackRequest {
            project: shop(),
            service: service.map(|service| service.parse().unwrap()),
            version,
            content: None,
            runs_migrations: false,
            if_version: None,
            dry_run: false,
        }))
    }

    pub(crate) fn control_rollout(&mut self, verb: RolloutVerb) {
        self.request(Request::Rollout(shop(), vec![], verb)).unwrap();
    }

    pub(crate) fn down(&mut self) {
        self.down_services(&[]);
    }

    /// Removes services. An empty list means the whole deployment.
    pub(crate) fn down_services(&mut self, services: &[&str]) {
        let request = DownRequest {
            project: shop(),
            services: services.iter().map(|service| service.parse().unwrap()).collect(),
            volumes: true,
            images: None,
            grace: None,
        };
        self.request(Request::Down(request)).unwrap();
    }

    /// Deploys these services with these networks.
    pub(crate) fn deploy_with_networks(
        &mut self,
        services: Value,
        networks: &[&str],
    ) -> DeploymentPlan {
        let networks: Value = networks
            .iter()
            .map(|key| ((*key).to_owned(), json!({"name": format!("shop_{key}")})))
            .collect::<serde_json::Map<_, _>>()
            .into();
        self.deploy(services, |request| request.model["networks"] = networks).unwrap()
    }

    /// Runs a one-off container of a service.
    pub(crate) fn run_one_off(&mut self, service: &str, waits_for_attach: bool) -> ContainerId {
        match self.request(Self::one_off_request(service, waits_for_attach)).unwrap() {
            Response::Recorded(id) => id,
            other @ (Response::Done
            | Response::Planned(_)
            | Response::Explained(_)
            | Response::Moves(_)
            | Response::SecretRotated(_)
            | Response::Rehearsed(_)
            | Response::LockedOut(_)
            | Response::SecretsLocked(_)) => {
                panic!("{other:?}")
            }
        }
    }

    pub(crate) fn one_off_request(service: &str, waits_for_attach: bool) -> Request {
        Request::Run(Box::new(RunRequest {
            project: shop(),
            service: service.parse().unwrap(),
            name: None,
            definition: json!({"image": service}),
            no_deps: false,
            remove: true,
            waits_for_attach,
        }))
    }

    /// Sends a request, again if the daemon was killed before it responded.
    pub(crate) fn request(&mut self, request: Request) -> Result<Response, Refusal> {
        self.reply = None;
        while self.reply.is_none() {
            self.events.push_back(Event::Requested(RequestId(1), request.clone()));
            self.handle_events();
        }
        self.reply.take().unwrap()
    }
}
