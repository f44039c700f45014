// An HTTP client for the console at $CONSOLE, with a cookie and with any headers.
'use strict';

const assert = require('node:assert/strict');
const http = require('node:http');
const https = require('node:https');
const { setTimeout: sleep } = require('node:timers/promises');

const WAIT_MS = 60000;
const POLL_MS = 50;

/** @typedef {Record<string, string | number | undefined>} Fields */
/** @typedef {{ status: number, headers: http.IncomingHttpHeaders, bytes: Buffer, text: string }} Reply */

class Client {
  /**
   * @param {string} url
   * @param {https.RequestOptions} tls
   */
  constructor(url = process.env.CONSOLE, tls = {}) {
    this.url = new URL(url);
    this.tls = tls;
    this.cookie = '';
  }

  /**
   * @param {string} path
   * @param {Fields} headers those that are undefined are not sent
   * @param {string} [body]
   * @returns {Promise<Reply>}
   */
  request(path, headers, body) {
    const sent = Object.entries({ cookie: this.cookie, ...headers }).filter(([, value]) => value);
    const options = { ...this.tls, path, method: body === undefined ? 'GET' : 'POST', headers: Object.fromEntries(sent), agent: false };
    return new Promise((resolve, reject) => {
      const request = (this.url.protocol === 'https:' ? https : http).request(this.url, options, response => {
        this.cookie = response.headers['set-cookie']?.[0].split(';')[0] ?? this.cookie;
        const chunks = [];
        response.on('data', chunk => chunks.push(chunk));
        response.on('end', () => {
          const bytes = Buffer.concat(chunks);
          resolve({ status: response.statusCode, headers: response.headers, bytes, text: bytes.toString() });
        });
      });
      request.on('error', reject).end(body);
    });
  }

  /**
   * @param {string} path
   * @param {Fields} headers
   */
  get(path, headers = {}) {
    return this.request(path, headers);
  }

  /**
   * @param {string} path
   * @param {Fields} fields
   * @param {Fields} headers
   */
  post(path, fields, headers = {}) {
    return this.request(path, { origin: this.url.origin, ...headers }, new URLSearchParams(fields).toString());
  }

  /**
   * The text of a page that must load without a failure.
   * @param {string} path
   */
  async page(path) {
    return expect(await this.get(path), 200).text;
  }

  /**
   * Waits until the visible text of a page matches all patterns.
   * @param {string} path
   * @param {RegExp[]} patterns
   */
  shows(path, ...patterns) {
    return eventually(async () => {
      const text = plain(await this.page(path));
      for (const pattern of patterns) assert.match(text, pattern);
    });
  }

  /**
   * The number of points in the first line of a page's first chart.
   * @param {string} path
   */
  async chartPoints(path) {
    const [chart] = (await this.page(path)).split('</figure>');
    return [...chart.matchAll(/stroke="#3B74E8"[^>]*points="([^"]*)"/g)].flatMap(match => match[1].match(/,/g)).length;
  }

  /**
   * Opens an edit form, and returns the fields that a browser would send with these changed.
   * @param {string} action
   * @param {string} name
   */
  async editForm(action, name) {
    const was = plain((await this.page(`/actions/${action}?name=${name}&edit=1`)).match(/name="was" value="([^"]*)"/)[1]);
    return changes => ({ ...Object.fromEntries(new URLSearchParams(was)), was, ...changes });
  }

  /**
   * Submits an action's form, and returns the token that confirms it.
   * @param {string} action
   * @param {Fields} fields
   */
  async preview(action, fields) {
    return expect(await this.post(`/actions/${action}`, fields), 200).text.match(/name="token" value="(\w+)"/)[1];
  }

  /**
   * Submits and confirms an action.
   * @param {string} action
   * @param {Fields} fields
   */
  async act(action, fields, status = 200) {
    return expect(await this.post('/confirm', { token: await this.preview(action, fields) }), status);
  }
}

/**
 * @param {Reply} reply
 * @param {number} status
 * @param {RegExp} pattern
 */
function expect(reply, status, pattern = /^/) {
  assert.equal(reply.status, status, reply.text);
  assert.match(reply.text, pattern);
  return reply;
}

/**
 * Repeats `probe` until it does not throw.
 * @template T
 * @param {() => Promise<T>} probe
 * @returns {Promise<T>}
 */
async function eventually(probe) {
  const deadline = performance.now() + WAIT_MS;
  for (;;) {
    try {
      return await probe();
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    await sleep(POLL_MS);
  }
}

/**
 * HTML without its tags, on one line.
 * @param {string} html
 */
const plain = html => html.replace(/(<[^>]*>|\s)+/g, ' ').replaceAll('&#x2f;', '/').replaceAll('&quot;', '"').replaceAll('&amp;', '&');

/**
 * The fields of the topic form.
 * @param {string} name
 * @returns {Fields}
 */
const topicForm = name => ({ name, queues: 1, permission: 'READ_WRITE', NORMAL: 'on' });

module.exports = { Client, WAIT_MS, eventually, expect, plain, topicForm };
