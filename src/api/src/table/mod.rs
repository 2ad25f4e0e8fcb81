//! Builds the router, the OpenAPI document (3.1) and the required rights from one table of routes, so that they can't
//! differ. A route without a right does not compile.

pub(crate) mod route_map;

use std::sync::Arc;

use axum::{
    Router,
    extract::Request,
    handler::Handler,
    http::Method,
    response::Response as HttpResponse,
    routing::{MethodFilter, MethodRouter, on},
};
use fizz_model::ProjectSelector;
use fizz_wire as wire;
use futures_util::future::BoxFuture;
use utoipa::{
    IntoParams, ToSchema,
    openapi::{
        ComponentsBuilder, Content, ContentBuilder, HttpMethod, InfoBuilder, Object, OpenApi,
        OpenApiBuilder, Paths, Ref, RefOr, Required, Response, ResponseBuilder, Schema,
        extensions::Extensions,
        path::{OperationBuilder, ParameterBuilder, ParameterIn},
        request_body::RequestBodyBuilder,
        schema::{ArrayBuilder, SchemaFormat, Type},
        security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme},
    },
};

use crate::{
    access::rights::{Right, Rights},
    app::App,
    audit::{AuditRule, AuditRules},
    extract,
    members::responder::{Responder, Responders},
    plans::{
        self,
        rehearsal::{PLANS_PREFIX, plan_path},
    },
};

/// A route: its handler, and its operation in the OpenAPI document.
pub(super) struct Route {
    path: String,
    method: HttpMethod,
    right: Right,
    responder: Responder,
    audit: AuditRule,
    has_plan: bool,
    handler: MethodRouter<App>,
    operation: OperationBuilder,
    /// Functions that add the schemas which the operation refers to. Together these take megabytes.
    schemas: Vec<fn(&mut NamedSchemas)>,
}

type NamedSchemas = Vec<(String, RefOr<Schema>)>;

/// A type-erased handler, so that axum's generic code is compiled once, not for each route.
#[derive(Clone)]
struct AnyHandler(Arc<dyn Fn(Request, App) -> BoxFuture<'static, HttpResponse> + Send + Sync>);

impl AnyHandler {
    fn new<H: Handler<T, App>, T: 'static>(handler: H) -> Self {
        Self(Arc::new(move |request, app| Box::pin(handler.clone().call(request, app))))
    }
}

impl Handler<(), App> for AnyHandler {
    type Future = BoxFuture<'static, HttpResponse>;

    fn call(self, request: Request, app: App) -> Self::Future {
        let app = match request.extensions().get::<ProjectSelector>() {
            Some(projects) => app.limited_to(projects.clone()),
            None => app,
        };
        let answer = request.headers().get(wire::header::YES);
        let app = app.with_consent(answer.is_some_and(|value| value == "true"));
        if request.uri().path().starts_with(PLANS_PREFIX) {
            return Box::pin(plans::respond(app, move |app| (self.0)(request, app)));
        }
        (self.0)(request, app)
    }
}

impl Route {
    pub(super) fn get<H: Handler<T, App>, T: 'static>(
        path: &'static str,
        right: Right,
        handler: H,
    ) -> Self {
        Self::new(path, HttpMethod::Get, right, on(MethodFilter::GET, AnyHandler::new(handler)))
    }

    pub(super) fn post<H: Handler<T, App>, T: 'static>(
        path: &'static str,
        right: Right,
        handler: H,
    ) -> Self {
        Self::new(path, HttpMethod::Post, right, on(MethodFilter::POST, AnyHandler::new(handler)))
    }

    pub(super) fn put<H: Handler<T, App>, T: 'static>(
        path: &'static str,
        right: Right,
        handler: H,
    ) -> Self {
        Self::new(path, HttpMethod::Put, right, on(MethodFilter::PUT, AnyHandler::new(handler)))
    }

    pub(super) fn delete<H: Handler<T, App>, T: 'static>(
        path: &'static str,
        right: Right,
        handler: H,
    ) -> Self {
        Self::new(
            path,
            HttpMethod::Delete,
            right,
            on(MethodFilter::DELETE, AnyHandler::new(handler)),
        )
    }

    fn new(
        path: &'static str,
        method: HttpMethod,
        right: Right,
        handler: MethodRouter<App>,
    ) -> Self {
        let parameters = path.split('/').filter_map(|segment| segment.strip_circumfix('{', '}'));
        let operation = parameters.fold(OperationBuilder::new(), |operation, name| {
            let schema = Object::with_type(Type::String);
            operation.parameter(
                ParameterBuilder::new()
                    .name(name)
                    .parameter_in(ParameterIn::Path)
                    .required(Required::True)
                    .schema(Some(schema)),
            )
        });
        let extensions = Extensions::from_iter([("x-fizz-right", right.document())]);
        let operation = operation.extensions(Some(extensions));
        let responder = Responder::Any;
        let audit =
            if method == HttpMethod::Get { AuditRule::Refusals } else { AuditRule::Requests };
        let route = Self {
            path: path.to_owned(),
            method,
            right,
            responder,
            audit,
            has_plan: false,
            handler,
            operation,
            schemas: Vec::new(),
        };
        let problem = ResponseBuilder::new()
            .description("The error, its cause, and how to fix it")
            .content("application/problem+json", content_of::<wire::Problem>());
        route.add_schema::<wire::Problem>().add_response("default", problem.build())
    }

    /// Forwards requests to the node that `{id}` names.
    pub(super) fn on_named_node(self) -> Self {
        Self { responder: Responder::Named, ..self }
    }

    /// Forwards requests to the node of the container that `{id}` names.
    pub(super) fn on_containers_node(self) -> Self {
        Self { responder: Responder::OfContainer, ..self }
    }

    /// Records each request in the audit trail, although it changes nothing.
    pub(super) fn audited(self) -> Self {
        Self { audit: AuditRule::Requests, ..self }
    }

    /// Gives the route a [plan](plans). Its handler must make all changes through [`App::send_request`], or ask
    /// [`App::is_plan`] first and then [announce](App::announce) them.
    pub(super) fn planned(self) -> Self {
        Self { has_plan: true, ..self }
    }

    /// The route, and the route of its plan if it has one. That has the same handler, right and node.
    pub(super) fn with_its_plan(self) -> Vec<Self> {
        if !self.has_plan {
            return vec![self];
        }
        let operation = self.operation.build();
        let mut of_plan = operation.clone();
        of_plan.responses.responses.retain(|status, _| status == "default");
        let plan = Self {
            path: plan_path(&self.path),
            method: self.method.clone(),
            audit: AuditRule::Refusals,
            handler: self.handler.clone(),
            operation: of_plan.into(),
            schemas: self.schemas.clone(),
            ..self
        };
        let plan =
            plan.summary(&format!("Plans a request to `{}`, and changes nothing", self.path));
        vec![
            plan.response::<wire::ActionPlan>("200", "The plan"),
            Self { operation: operation.into(), ..self },
        ]
    }

    /// Sets the summary.
    pub(super) fn summary(mut self, summary: &str) -> Self {
        self.operation = self.operation.summary(Some(summary));
        self
    }

    /// Adds the query parameters.
    pub(super) fn query<P: IntoParams>(mut self) -> Self {
        for parameter in P::into_params(|| Some(ParameterIn::Query)) {
            self.operation = self.operation.parameter(parameter);
        }
        self
    }

    /// Adds a request header.
    pub(super) fn header(mut self, name: &str, description: &str) -> Self {
        self.operation = self.operation.parameter(
            ParameterBuilder::new()
                .name(name)
                .parameter_in(ParameterIn::Header)
                .required(Required::False)
                .description(Some(description))
                .schema(Some(Object::with_type(Type::String))),
        );
        self
    }

    /// Adds a JSON request body.
    pub(super) fn json_body<T: ToSchema>(mut self) -> Self {
        self.audit = AuditRule::RequestsWithNames;
        self.add_schema::<T>().add_body(extract::JSON, content_of::<T>())
    }

    /// Adds a tar stream as the request body.
    pub(super) fn tar_body(self) -> Self {
        self.add_body(extract::TAR, binary_content())
    }

    /// Adds arbitrary bytes as the request body.
    pub(super) fn bytes_body(self) -> Self {
        self.add_body(extract::OCTETS, binary_content())
    }

    /// Adds a response with a JSON document.
    pub(super) fn response<T: ToSchema>(self, status: &str, description: &str) -> Self {
        let response = response_with(description, extract::JSON, content_of::<T>());
        self.add_schema::<T>().add_response(status, response)
    }

    /// Adds a response with a JSON list.
    pub(super) fn list_response<T: ToSchema>(self, description: &str) -> Self {
        let list = ArrayBuilder::new().items(reference::<T>());
        let content = Content::new(Some(Schema::Array(list.build())));
        self.add_schema::<T>()
            .add_response("200", response_with(description, extract::JSON, content))
    }

    /// Adds a response with a stream of JSON documents.
    pub(super) fn stream_response<T: ToSchema>(
        self,
        content_type: &str,
        description: &str,
    ) -> Self {
        let response = response_with(description, content_type, content_of::<T>());
        self.add_schema::<T>().add_response("200", response)
    }

    /// Adds a response that is not described by a schema.
    pub(super) fn raw_response(self, content_type: &str, description: &str) -> Self {
        // Without a schema, any JSON is valid.
        let content =
            if content_type == extract::JSON { Content::default() } else { binary_content() };
        self.add_response("200", response_with(description, content_type, content))
    }

    /// Adds a response without a body.
    pub(super) fn empty_response(self, status: &str, description: &str) -> Self {
        self.add_response(status, Response::new(description))
    }

    fn add_response(mut self, status: &str, response: Response) -> Self {
        self.operation = self.operation.response(status, response);
        self
    }

    fn add_body(mut self, content_type: &str, content: Content) -> Self {
        let body =
            RequestBodyBuilder::new().content(content_type, content).required(Some(Required::True));
        self.operation = self.operation.request_body(Some(body.build()));
        self
    }

    fn add_schema<T: ToSchema>(mut self) -> Self {
        self.schemas.push(|schemas| {
            schemas.push((T::name().into_owned(), T::schema()));
            T::schemas(schemas);
        });
        self
    }
}

fn reference<T: ToSchema>() -> RefOr<Schema> {
    RefOr::Ref(Ref::from_schema_name(T::name()))
}

fn content_of<T: ToSchema>() -> Content {
    Content::new(Some(reference::<T>()))
}

fn response_with(description: &str, content_type: &str, content: Content) -> Response {
    ResponseBuilder::new().description(description).content(content_type, content).build()
}

/// The content of a body without a schema.
fn binary_content() -> Content {
    let binary = SchemaFormat::Custom("binary".to_owned());
    let object = utoipa::openapi::ObjectBuilder::new().schema_type(Type::String);
    ContentBuilder::new().schema(Some(Schema::Object(object.format(Some(binary)).build()))).build()
}

/// What is built from the table of routes.
pub(super) struct RouteTable {
    /// The router of all routes.
    pub(super) router: Router<App>,
    /// The right that each route requires of a remote client.
    pub(super) rights: Rights,
    /// The node that answers each route.
    pub(super) responders: Responders,
    /// What the audit trail records of each route.
    pub(super) audit_rules: AuditRules,
}

/// Builds the router and the rights.
pub(super) fn build(routes: Vec<Route>) -> RouteTable {
    let mut router = Router::new();
    let mut rights = Rights::default();
    let mut responders = Responders::default();
    let mut audit_rules = AuditRules::default();
    for route in routes {
        router = router.route(&route.path, route.handler);
        rights.add(&route.path, method_of(&route.method), route.right);
        responders.add(&route.path, method_of(&route.method), route.responder);
        audit_rules.add(&route.path, method_of(&route.method), route.audit);
    }
    RouteTable { router, rights, responders, audit_rules }
}

/// Builds the OpenAPI document.
pub(super) fn document(routes: Vec<Route>) -> OpenApi {
    let mut paths = Paths::new();
    let mut components = ComponentsBuilder::new().security_scheme(TOKEN_SCHEME, token_scheme());
    for route in routes {
        paths.add_path_operation(route.path, vec![route.method], route.operation.build());
        let mut schemas = vec![];
        for add_schemas in &route.schemas {
            add_schemas(&mut schemas);
        }
        components = components.schemas_from_iter(schemas);
    }
    // Clients that were generated from the document of release 0.6 may name this schema.
    components = components.schema("Revision", Ref::from_schema_name("ProjectVersion"));
    let info = InfoBuilder::new()
        .title("Fizz")
        .version(env!("CARGO_PKG_VERSION"))
        .description(Some(
            "The HTTP API of a Fizz node. It is served on the node's Unix socket, and on `api.listen` with TLS and \
             access tokens. `x-fizz-right` is the role that a token needs. A request that would delete data, leave it behind \
             or put it at risk needs the header `fizz-yes: true`.",
        ));
    // Clients of the Unix socket need no token.
    let security = [
        SecurityRequirement::default(),
        SecurityRequirement::new(TOKEN_SCHEME, std::iter::empty::<String>()),
    ];
    OpenApiBuilder::new()
        .info(info)
        .paths(paths)
        .security(Some(security))
        .components(Some(components.build()))
        .build()
}

/// The name of the security scheme for access tokens.
const TOKEN_SCHEME: &str = "token";

fn token_scheme() -> SecurityScheme {
    let scheme = HttpBuilder::new().scheme(HttpAuthScheme::Bearer);
    let description = "An access token from `fizz access create`";
    SecurityScheme::Http(scheme.description(Some(description)).build())
}

/// Converts a method from utoipa's type.
fn method_of(method: &HttpMethod) -> Method {
    match method {
        HttpMethod::Get => Method::GET,
        HttpMethod::Post => Method::POST,
        HttpMethod::Put => Method::PUT,
        HttpMethod::Delete => Method::DELETE,
        HttpMethod::Options => Method::OPTIONS,
        HttpMethod::Head => Method::HEAD,
        HttpMethod::Patch => Method::PATCH,
        HttpMethod::Trace => Method::TRACE,
    }
}
