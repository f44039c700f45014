// Follows every link and submits every form, from the login to the logout. It fails for an error
// page, and for a route that it did not reach. crawl.rs creates the state that the pages show.
//
// $SECURITY_DIR has the files of `mqadmin initSecurity`.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { test } = require('node:test');

const { launchChromium } = require('./chromium');
const { Client, plain } = require('./client');
const { declaredRoutes } = require('./routes');

const MAX_REQUESTS = 3000;

/** The values of required fields that are empty, by field name. */
const REQUIRED_VALUES = {
  user: 'admin',
  password: readFileSync(`${process.env.SECURITY_DIR}/admin.yml`, 'utf8').match(/^secretKey: (.*)$/m)[1],
  name: 'created',
  topic: 'orders',
  body: 'hello',
  resource: 'Topic:created',
  actions: 'Pub',
};

/** These remove the subjects of other actions, so they are confirmed last, in this order. */
const REMOVALS = ['resend', 'forget-topic', 'purge', 'delete-policy', 'delete-user', 'delete-topic', 'delete-group'].map(action => `/actions/${action}`);

/** @typedef {{ method: string, path: string, fields: Record<string, string>, from?: string }} Request */

/**
 * Lists a page's requests: one for each link, and one for each button of each form. Runs in Chromium.
 * @param {{ html: string, url: string, requiredValues: Record<string, string> }} page
 * @returns {Request[]}
 */
function requestsOfPage({ html, url, requiredValues }) {
  const page = new DOMParser().parseFromString(html, 'text/html');
  const resolve = reference => {
    const target = new URL(reference ?? '', url);
    if (target.origin !== new URL(url).origin) throw new Error(`${url} leads to another site: ${target}`);
    return target;
  };

  const links = [...page.querySelectorAll('[href], [src]')].map(element => {
    const target = resolve(element.getAttribute('href') ?? element.getAttribute('src'));
    return { method: 'GET', path: target.pathname, fields: Object.fromEntries(target.searchParams) };
  });

  for (const field of page.querySelectorAll('[required]')) {
    field.value ||= requiredValues[field.name] ?? '';
    if (!field.value) throw new Error(`${url}: add ${field.name} to REQUIRED_VALUES`);
  }
  for (const checkbox of page.querySelectorAll('tbody [type=checkbox], [name=everything]')) checkbox.checked = true;
  for (const field of page.querySelectorAll('form:has([name=topic][value=chat]) [name=lite_topic]')) field.value = 'ann';

  const submissions = [...page.querySelectorAll('form button')].map(button => ({
    method: button.form.method.toUpperCase(),
    path: resolve(button.getAttribute('formaction') ?? button.form.getAttribute('action')).pathname,
    fields: Object.fromEntries(new FormData(button.form, button)),
  }));
  return [...links, ...submissions];
}

/** @param {Request} request */
const targetOf = request => `${request.path}?${new URLSearchParams(request.fields)}`;

/** @param {Request} request */
const isSorted = request => Object.keys(request.fields).some(name => name.endsWith('sort'));

/**
 * Equal requests have equal keys. The console treats an empty field as a missing one.
 * @param {Request} request
 */
function keyOf(request) {
  const fields = Object.entries(request.fields).filter(([, value]) => value);
  return JSON.stringify([request.method, request.path, fields.sort()]);
}

class Crawler {
  client = new Client();
  requestCount = 0;
  /** @type {Set<string>} The routes that have succeeded. An action counts once it is confirmed. */
  reached = new Set();
  /** @type {string[]} */
  failures = [];

  /** @param {import('playwright-core').Page} parser */
  constructor(parser) {
    this.parser = parser;
  }

  /**
   * Sends a request, and follows its redirects.
   * @param {Request} request
   * @returns {Promise<Request[]>} the requests that the resulting page offers; none after a failure
   */
  async send(request, headers = {}) {
    assert.ok(++this.requestCount <= MAX_REQUESTS, `the crawl does not end: ${targetOf(request)}`);
    const { method, path, fields } = request;
    const target = targetOf(request);
    const session = this.client.cookie;
    const reply = await (method === 'GET' ? this.client.get(target, headers) : this.client.post(path, fields));

    if (reply.status !== 200 && reply.status !== 303) {
      const reason = reply.text.match(/<p class="notice bad" role="alert">.*/)?.[0] ?? reply.text;
      this.failures.push(`${method} ${target} (from ${request.from}): ${reply.status} ${plain(reason)}`);
      return [];
    }
    if (method === 'GET' || !path.startsWith('/actions/')) this.reached.add(`${method} ${path}`);

    if (path === '/language') {
      // The other language applies only to the page that this link returns to.
      headers = { cookie: `${session}; ${this.client.cookie}` };
      this.client.cookie = session;
    }
    if (reply.status === 303) {
      const next = new URL(reply.headers.location, this.client.url);
      return this.send({ method: 'GET', path: next.pathname, fields: Object.fromEntries(next.searchParams), from: target }, headers);
    }

    if (!reply.headers['content-type'].startsWith('text/html')) return [];
    const url = new URL(target, this.client.url).href;
    const offered = await this.parser.evaluate(requestsOfPage, { html: reply.text, url, requiredValues: REQUIRED_VALUES });
    return offered.map(next => ({ ...next, from: target }));
  }

  /**
   * Sends all requests that can be reached from these, except for those that change something.
   * @param {Request[]} start
   * @returns {Promise<Request[]>} all requests that were found
   */
  async explore(start) {
    const found = new Map(start.map(request => [keyOf(request), request]));

    // The iteration includes the entries that it adds.
    for (const request of found.values()) {
      if (request.path === '/confirm' || request.path === '/logout') continue;
      const offered = await this.send(request);

      // A sorted or translated page has the links of its original, in ever more combinations.
      if (isSorted(request) || request.path === '/language') continue;
      for (const next of offered) {
        if (!found.has(keyOf(next))) found.set(keyOf(next), next);
      }
    }
    return [...found.values()];
  }

  /**
   * Previews and confirms an action, and follows the link "Continue".
   * @param {Request} action
   */
  async perform(action) {
    const confirmation = (await this.send(action)).find(request => request.path === '/confirm');
    if (!confirmation) return;

    const onward = (await this.send(confirmation)).findLast(request => request.method === 'GET');
    if (!onward) return;

    this.reached.add(`POST ${action.path}`);
    await this.send({ ...onward, from: targetOf(action) });
  }
}

/**
 * The actions among these requests, in an order in which all can succeed.
 * @param {Request[]} requests
 */
function actionsToConfirm(requests) {
  const actions = requests.filter(request => request.method === 'POST' && request.path.startsWith('/actions/'));
  const committedId = actions.find(action => action.path === '/actions/resolve')?.fields.id;

  // A transaction ends once, so one is committed and the others are rolled back.
  const canSucceed = ({ path, fields }) => path !== '/actions/resolve' || fields.outcome === (fields.id === committedId ? 'commit' : 'rollback');
  return actions.filter(canSucceed).sort((first, second) => REMOVALS.indexOf(first.path) - REMOVALS.indexOf(second.path));
}

test('every link and every form works, and they reach every route', async context => {
  const browser = await launchChromium();
  context.after(() => browser.close());
  const crawler = new Crawler(await browser.newPage());

  const loginPage = await crawler.send({ method: 'GET', path: '/', fields: {} });
  const found = await crawler.explore(loginPage);
  for (const action of actionsToConfirm(found)) await crawler.perform(action);
  for (const logout of found.filter(request => request.path === '/logout')) await crawler.send(logout);

  const routes = declaredRoutes();
  const unreached = routes.filter(route => !crawler.reached.has(route));
  const undeclared = [...crawler.reached].filter(route => !routes.includes(route));
  assert.deepEqual({ failures: crawler.failures, unreached, undeclared }, { failures: [], unreached: [], undeclared: [] });
});
