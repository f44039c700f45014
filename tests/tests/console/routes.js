// Reads the console's routes from its sources, so that a new one cannot be left out of the crawl.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync, readdirSync } = require('node:fs');
const { basename, join } = require('node:path');

const CRATE = join(__dirname, '../../../console');

/** @param {string} path */
const source = path => readFileSync(join(CRATE, path), 'utf8');

/** The actions that have a form, and the arms of the `match` that previews an action. */
function actionRoutes() {
  const forms = readdirSync(join(CRATE, 'templates/forms')).map(file => basename(file, '.html'));
  const [, arms] = source('src/actions/mod.rs').match(/let plan = match action\.as_str\(\) \{([^]*?)\n {4}\};/);
  const actions = [...arms.matchAll(/"([^"]+)"/g)].map(([, action]) => action);

  return [...forms.map(action => `GET /actions/${action}`), ...actions.map(action => `POST /actions/${action}`)];
}

/** @returns {string[]} every route, as `METHOD /path` */
function declaredRoutes() {
  const router = source('src/routes.rs');
  assert.doesNotMatch(router, /\.(nest|merge|\w+_service)\(/, 'only calls of route() are read');

  return router.split('.route(').slice(1).flatMap(call => {
    const [, path] = call.match(/^\s*"([^"]+)"/);
    if (path === '/actions/{action}') return actionRoutes();

    const methods = [...call.matchAll(/\b(asset|get|post|put|patch|delete)\(/g)];
    assert.ok(methods.length, `the method of ${path} is unknown`);
    return methods.map(([, method]) => `${method === 'asset' ? 'GET' : method.toUpperCase()} ${path}`);
  });
}

module.exports = { declaredRoutes };
