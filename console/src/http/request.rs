//! The context of a logged-in user's request: its parameters, its API handle, and page rendering.

use std::sync::Arc;

use axum::{
    extract::{FromRequest, Request},
    http::{Method, StatusCode},
    response::{IntoResponse, Redirect, Response},
};
use minijinja::{Value, context};
use proto::{acl::Actions, users::Permission};

use super::{App, Params, Peer, link, login};
use crate::{
    api::{Api, Problem},
    view,
};

/// Rows on one page of a table.
const PAGE_ROWS: usize = 50;

pub(crate) struct RequestContext {
    pub(crate) app: Arc<App>,
    pub(crate) api: Api,
    pub(crate) params: Params,
    pub(crate) peer: Peer,
    path: String,
}

impl FromRequest<Arc<App>> for RequestContext {
    type Rejection = Response;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<Self, Response> {
        let peer = *request.extensions().get::<Peer>().expect("the connection adds it");
        let access = login::access(app, request.headers(), peer);
        if app.authorizer.is_some() && access.is_none() {
            let wanted = request.uri().path_and_query().filter(|_| request.method() == Method::GET);
            let next = wanted.map_or("", |wanted| wanted.as_str());
            return Err(Redirect::to(&link("/login", &[("next", next)])).into_response());
        }
        let (api, path) =
            (Api::new(Arc::clone(&app.services), access), request.uri().path().into());
        let mut ctx = Self { app: Arc::clone(app), api, params: Params::default(), peer, path };
        ctx.params = Params::read(request).await.map_err(|problem| ctx.fail(problem))?;
        let cluster = ctx.params.text("cluster");
        ctx.api.scope.cluster = (!cluster.is_empty()).then(|| cluster.to_owned());
        Ok(ctx)
    }
}

impl RequestContext {
    /// Renders a template below the failures so far. The first of them gives the status code.
    pub(crate) fn render(&self, template: &str, page: Value) -> Response {
        let problems = self.api.problems();
        let status = problems.first().map_or(StatusCode::OK, |problem| problem.status);
        let problems = problems.iter().map(|problem| {
            context! { status => problem.status.as_u16(), message => &problem.message }
        });
        let page = context! {
            problems => problems.collect::<Value>(),
            form => self.params.to_value(),
            user => self.api.user(),
            read_only => self.app.read_only,
            may_update_cluster => self.api.may(&Permission::cluster(Actions::UPDATE)),
            is_super_user => self.api.may(&Permission::super_user()),
            ..page
        };
        view::render(status, template, page)
    }

    /// A page with nothing but this failure.
    pub(crate) fn fail(&self, problem: Problem) -> Response {
        self.api.report(problem);
        self.render("error.html", context! {})
    }

    /// The value, or its default if the failure is reported instead.
    pub(crate) fn or_report<T: Default>(&self, result: Result<T, Problem>) -> T {
        result.map_err(|problem| self.api.report(problem)).unwrap_or_default()
    }

    /// Returns a predicate for whether a text contains the search term, ignoring ASCII case.
    pub(crate) fn search(&self) -> impl Fn(&str) -> bool + use<> {
        let wanted = self.params.text("q").to_ascii_lowercase();
        move |text| wanted.is_empty() || text.to_ascii_lowercase().contains(&wanted)
    }

    /// The rows of the page whose number is in the field `name`, and the pager for the template.
    pub(crate) fn paged<T>(&self, name: &str, mut rows: Vec<T>) -> (Vec<T>, Value) {
        let total = rows.len();
        let pages = total.div_ceil(PAGE_ROWS).max(1);
        let number = self.or_report(self.params.optional(name)).unwrap_or(1).clamp(1, pages);
        let (start, end) = ((number - 1) * PAGE_ROWS, total.min(number * PAGE_ROWS));
        let to = |number: usize| self.params.link_with(&self.path, name, &number.to_string());
        let pager = context! {
            total,
            first => start + 1,
            last => end,
            previous => (number > 1).then(|| to(number - 1)),
            next => (number < pages).then(|| to(number + 1)),
        };
        (rows.drain(start..end).collect(), pager)
    }

    /// One page of a table, for the template: its `rows` and its `pager`.
    pub(crate) fn table<T>(&self, name: &str, rows: Vec<T>, row: impl Fn(&T) -> Value) -> Value {
        let (rows, pager) = self.paged(name, rows);
        context! { rows => rows.iter().map(row).collect::<Value>(), pager }
    }
}
