//! The context of a logged-in user's request: its parameters, its API handle, and page rendering.

use std::{cmp::Reverse, sync::Arc};

use axum::{
    extract::{FromRequest, Request},
    http::{Method, StatusCode},
    response::{IntoResponse, Redirect, Response},
};
use minijinja::{Value, context};
use proto::{acl::Actions, users::Permission};

use super::{App, Params, Peer, link, login, names};
use crate::{api::Api, problem::Problem, view};

/// Rows on one page of a table.
pub(crate) const PAGE_ROWS: u16 = 50;

pub(crate) struct RequestContext {
    pub(crate) app: Arc<App>,
    pub(crate) api: Api,
    pub(crate) params: Params,
    pub(crate) peer: Peer,
    path: String,
    /// The page can be loaded again from its URL.
    is_get: bool,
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
        let api = Api::new(Arc::clone(&app.services), access, peer.ip);
        let path = request.uri().path().into();
        let mut ctx = Self {
            app: Arc::clone(app),
            api,
            params: Params::default(),
            peer,
            path,
            is_get: request.method() == Method::GET,
        };
        ctx.params = Params::read(request).await.map_err(|problem| ctx.fail(problem))?;
        let cluster = ctx.params.text("cluster");
        ctx.api.scope.cluster = (!cluster.is_empty()).then(|| cluster.to_owned());
        names::check(&mut ctx.api, &ctx.path, &ctx.params).await;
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
            requires_operator_secret => self.api.requires_operator_secret(),
            may_administer => !self.app.read_only && !self.api.requires_operator_secret(),
            here => self.is_get.then(|| self.link_with("", "")),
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

    /// A link to this page with one field replaced.
    pub(crate) fn link_with(&self, name: &str, value: &str) -> String {
        self.params.link_with(&self.path, name, value)
    }

    /// One page of a table, for the template: its `rows`, `pager` and `order`. The field `name` has
    /// the page's number. `NAME_sort`, or `sort` for the table named `page`, has the attribute to sort
    /// all rows by, after a `-` for descending order.
    pub(crate) fn table<T>(&self, name: &str, rows: Vec<T>, row: impl Fn(&T) -> Value) -> Value {
        self.indexed_table(name, rows.len(), &move |index| row(&rows[index]))
    }

    /// Not generic, so that the sorting is compiled once.
    fn indexed_table(&self, name: &str, total: usize, row: &dyn Fn(usize) -> Value) -> Value {
        let field = if name == "page" { "sort".to_owned() } else { format!("{name}_sort") };
        let mut rows = Vec::from_iter(0..total);
        let by = self.params.text(&field);
        let attribute = by.trim_start_matches('-');
        if !attribute.is_empty() {
            let key = |index: &usize| row(*index).get_attr(attribute).unwrap_or_default();
            // Rows without a value come last.
            let lacks = |key: &Value| key.is_none() || key.is_undefined();
            if by.starts_with('-') {
                rows.sort_by_cached_key(|index| {
                    let key = key(index);
                    (lacks(&key), Reverse(key))
                });
            } else {
                rows.sort_by_cached_key(|index| {
                    let key = key(index);
                    (lacks(&key), key)
                });
            }
        }
        let size = usize::from(PAGE_ROWS);
        let pages = total.div_ceil(size).max(1);
        let number = self.or_report(self.params.optional(name)).unwrap_or(1).clamp(1, pages);
        let start = (number - 1) * size;
        let end = total.min(number * size);
        let to = |number: usize| self.link_with(name, &number.to_string());
        let pager = context! {
            total,
            first => start + 1,
            last => end,
            previous => (number > 1).then(|| to(number - 1)),
            next => (number < pages).then(|| to(number + 1)),
        };
        let mut first_page = self.params.clone();
        first_page.set(name, "");
        // The template appends the new order.
        let link = first_page.link_with(&self.path, &field, "-");
        let order = context! { by, link => link.trim_end_matches('-') };
        context! { rows => rows[start..end].iter().copied().map(row).collect::<Value>(), pager, order }
    }
}
