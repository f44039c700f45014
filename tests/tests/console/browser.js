// An operator's tour in Chromium, on an empty cluster of three brokers, two of which it kills.
//
// $CONSOLE is the console of the NameServer at $ACCESS_POINT; $BROKER_PIDS are those of nodes 1 to 3.
// The brokers need limits.invisible_min = 1s.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { Producer, SimpleConsumer } = require('rocketmq-client-nodejs');

const { launchChromium } = require('./chromium');
const { Client, WAIT_MS, eventually, topicForm } = require('./client');

const HOUR_MS = 3600 * 1000;
const BODY = '{"order":1001,"note":"<img src=x onerror=alert(1)>"}';
const LISTS = ['topics', 'groups', 'clients', 'messages', 'dead-letters', 'timers', 'transactions', 'users'];

const http = new Client();
const logger = { info() {}, debug() {}, warn() {}, error() {} };
const options = { endpoints: process.env.ACCESS_POINT, namespace: '', logger };
/** @type {import('playwright-core').Page} */
let page;

/** @param {string} path */
const open = path => page.goto(new URL(path, http.url).href);
/** @param {string | RegExp} text */
const see = text => page.locator('main').getByText(text).first().waitFor();
/** @param {string} text of a link or button */
const click = text => page.locator('main').locator('a, button').getByText(text, { exact: true }).first().click();
/** @param {string} name */
const field = name => page.locator(`[name="${name}"]`);

/** @param {string} name */
async function screenshot(name) {
  const directory = process.env.CONSOLE_SCREENSHOTS;
  if (directory) await page.screenshot({ path: `${directory}/${name}.png`, fullPage: true });
}

/** @param {string | RegExp} result */
async function confirm(result) {
  await click('Confirm');
  await see(result);
  await click('Continue');
}

/**
 * Fills the form on the page, and asks for the preview.
 * @param {Record<string, string>} fields
 */
async function review(fields) {
  await page.getByRole('button', { name: 'Review' }).waitFor();
  for (const [name, value] of Object.entries(fields)) await field(name).fill(value);
  await screenshot(`form-${new URL(page.url()).pathname.split('/').pop()}`);
  await click('Review');
}

/**
 * @param {string} consumerGroup
 * @param {string} filter
 */
async function consumer(consumerGroup, filter = '*') {
  const client = new SimpleConsumer({ ...options, consumerGroup, subscriptions: new Map([['orders', filter]]), awaitDuration: 5000 });
  await client.startup();
  return client;
}

/**
 * Receives one message, and does not acknowledge it.
 * @param {SimpleConsumer} client
 * @param {number} invisibleMs
 */
const hold = (client, invisibleMs) => eventually(async () => assert.equal((await client.receive(1, invisibleMs)).length, 1));

async function emptyCluster() {
  await open('/');
  await see('healthy');
  await see('No problem found.');
  for (const list of LISTS) {
    await open(`/${list}`);
    await page.locator('.empty').waitFor();
    await screenshot(`empty-${list}`);
  }
}

async function createAndSend() {
  await open('/topics');
  await click('Create topic');
  await review({ name: 'orders', queues: '1' });
  await confirm('Topic saved.');
  await see('No consumer group reads this topic.');
  await screenshot('empty-topic');
  await click('Send message');
  await review({ body: BODY, keys: 'order-1001', tag: 'paid', properties: 'region=eu' });
  await screenshot('confirm-send');
  await confirm('Message sent.');
  await see('1 found');
  await open('/groups');
  await click('Create consumer group');
  await review({ name: 'shipping', max_attempts: '1' });
  await confirm('Consumer group saved.');
  await see('The consumer group has not consumed anything yet.');
  await screenshot('empty-group');
}

async function stuckGroup() {
  const billing = await consumer('billing');
  await Promise.all([hold(billing, 1000), hold(await consumer('shipping'), 1000)]);
  await hold(billing, HOUR_MS);
  await consumer('billing', 'paid');
  await open('/group?name=billing');
  await see(new RegExp(`offset 0 went to ${billing.clientId} \\d+ s ago, on attempt 2, and is not acknowledged`));
  await see('Conflicting subscriptions');
  await http.act('send', { topic: 'orders', body: 'second' });
  await page.locator('figcaption', { hasText: 'Lag 2' }).waitFor();
  await screenshot('group');
  await click('Offset 0 of orders, queue 0');
  await page.locator('tr', { hasText: /billing\s+in flight/ }).waitFor();
  assert.equal(await page.locator('pre').textContent(), JSON.stringify(JSON.parse(BODY), null, 2));
  await screenshot('message');
  await click('Hex');
  await see('7b 22 6f 72 64 65 72');
  await click('Text');
  await see(BODY);
  await open('/topic?name=orders');
  await see('billing');
  await screenshot('topic');
}

async function search() {
  await open('/messages?topic=orders');
  await see('second');
  await screenshot('messages');
  for (const [name, value, found] of [['tag', 'paid', 1], ['body', 'second', 1], ['key', 'order-1001', 1], ['from', '2001-01-01T00:00', 2], ['until', '2001-01-01T00:00', 0]]) {
    await open('/messages?topic=orders');
    await field(name).fill(value);
    await click('Search');
    await see(`${found} found`);
  }
}

async function resetAndRedrive() {
  await open('/group?name=billing');
  await click('Reset offsets');
  await field('to').selectOption('end');
  await review({});
  await see('2 skipped');
  await screenshot('confirm-reset');
  await confirm('2 unread messages skipped');
  await see('No message is in flight.');
  await click('Reset offsets');
  await field('to').selectOption('time');
  await review({ time: '2001-01-01T00:00' });
  await see('2 delivered again');
  await click('Cancel');
  await page.locator('.stat', { hasText: /^Lag0$/ }).waitFor();

  await eventually(async () => assert.match(await http.page('/dead-letters'), /%DLQ%shipping/));
  await open('/dead-letters');
  await screenshot('dead-letters');
  await click('Redrive');
  await review({});
  await confirm('1 messages of orders delivered again to shipping');
  for (const list of ['topics', 'groups', 'clients']) {
    await open(`/${list}`);
    await see('orders');
    await screenshot(list);
  }
}

async function resendAndExport() {
  const shipping = await consumer('shipping');
  await hold(shipping, 1000);
  await http.shows('/dead-letters', /%DLQ%shipping 2 1 /);
  await http.shows('/message?topic=orders&queue=0&offset=1', /shipping dead-lettered/);
  await open('/dead-letters');
  await click('%DLQ%shipping');
  await page.waitForURL(/messages/);
  await page.locator('#select-all').check();
  await screenshot('dead-letter-queue');
  for (const button of ['Export selected', 'Export all matches']) {
    const [download] = await Promise.all([page.waitForEvent('download'), click(button)]);
    const bodies = readFileSync(await download.path(), 'utf8').trim().split('\n').map(line => JSON.parse(line).body);
    assert.deepEqual(bodies.sort(), ['second', BODY]);
  }
  await click('Resend selected');
  await screenshot('confirm-resend');
  await confirm('1 messages of orders delivered again to shipping');
  const received = [];
  await eventually(async () => {
    received.push(...await shipping.receive(9, HOUR_MS));
    assert.deepEqual(received.map(message => String(message.body)), [BODY, 'second']);
  });

  await open('/groups');
  for (const [order, first] of [['descending', 'shipping'], ['ascending', 'billing']]) {
    await click('In flight');
    await page.locator(`[aria-sort=${order}]`).waitFor();
    assert.match(await page.locator('tbody tr').first().innerText(), new RegExp(first));
  }
}

async function inShanghai() {
  const english = page;
  page = await page.context().browser().newPage({ locale: 'zh-CN', timezoneId: 'Asia/Shanghai' });
  page.setDefaultTimeout(WAIT_MS);
  const path = '/message?topic=orders&queue=0&offset=0';
  const [stored] = (await http.page(path)).match(/\d{4}-\d\d-\d\d [\d:]{8}/);
  await open(path);
  await see(new Date(Date.parse(`${stored}Z`) + 8 * HOUR_MS).toISOString().slice(0, 19).replace('T', ' '));
  await see('存储时间');
  await screenshot('chinese');
  await page.getByText('English').click();
  await see('State in each consumer group');
  await page.close();
  page = english;
}

async function timersAndTransactions() {
  await http.act('topic', { ...topicForm('payments'), DELAY: 'on', TRANSACTION: 'on' });
  await http.act('send', { topic: 'payments', body: 'reminder', delay: '5h' });
  await open('/timers?topic=payments');
  await see('1 waiting');
  await screenshot('timers');

  // The checker never decides.
  const producer = new Producer({ ...options, topic: 'payments', checker: { check: async () => 0 } });
  await producer.startup();
  const { messageId } = await producer.send({ topic: 'payments', body: Buffer.from('charge') }, producer.beginTransaction());
  await open('/transactions');
  await see(messageId);
  await screenshot('transactions');
  await click('Commit');
  await confirm('Transaction resolved.');
  await see('No open transaction found.');
  assert.match(await http.page(`/messages?topic=payments&id=${messageId}`), /charge/);
}

async function failover() {
  const pids = process.env.BROKER_PIDS.split(',').map(Number);
  const group = page.locator('[data-group]');
  const leaderOtherThan = node => eventually(async () => {
    const leader = Number(await group.getAttribute('data-leader'));
    assert.ok(leader && leader !== node, `the leader is ${leader}`);
    return leader;
  });
  await open('/');
  const first = await leaderOtherThan(0);
  await click('Make leader');
  await confirm('is the leader.');
  const second = await leaderOtherThan(first);
  await screenshot('cluster');

  // From here on the page is not loaded again: it follows by itself.
  await page.evaluate(() => (window.notReloaded = true));
  const term = Number(await group.getAttribute('data-term'));
  process.kill(pids[second - 1], 'SIGKILL');
  const third = await leaderOtherThan(second);
  await see('degraded');
  assert.ok(Number(await group.getAttribute('data-term')) > term);
  await screenshot('cluster-degraded');

  process.kill(pids[third - 1], 'SIGKILL');
  await see('1 of 3 voters are up');
  await eventually(async () => assert.equal(await page.locator('meter').count(), 1, 'the last replica is shown'));
  assert.ok(await page.evaluate(() => window.notReloaded));
  await screenshot('cluster-no-quorum');

  const paths = ['/topics', '/topic?name=orders', '/groups', '/group?name=billing', '/clients', '/messages?topic=orders',
    '/message?topic=orders&queue=0&offset=0', '/dead-letters', '/timers?topic=payments', '/transactions'];
  for (const reply of await Promise.all(paths.map(path => http.get(path)))) {
    assert.match(reply.text, /role="alert"><b>(Unavailable|Timed out)/);
  }
  for (const path of process.env.CONSOLE_SCREENSHOTS ? paths : []) {
    await open(path);
    await screenshot(`failing-${path.match(/[\w-]+/)}`);
  }
}

async function main() {
  const browser = await launchChromium();
  try {
    page = await browser.newPage({ locale: 'en-US', timezoneId: 'UTC', viewport: { width: 1280, height: 720 } });
    page.setDefaultTimeout(WAIT_MS);
    const errors = [];
    page.on('pageerror', error => errors.push(error.message));
    page.on('console', message => /Content.Security.Policy/.test(message.text()) && errors.push(message.text()));
    for (const step of [emptyCluster, createAndSend, stuckGroup, search, resetAndRedrive, resendAndExport, inShanghai, timersAndTransactions, failover]) {
      await step();
      console.log(`${step.name} passed after ${Math.round(performance.now())} ms`);
    }
    assert.deepEqual(errors, []);
  } catch (error) {
    console.error(await page?.locator('main').innerText());
    throw error;
  } finally {
    await browser.close();
  }
}

// The clients' timers would keep the process alive.
main().then(
  () => process.exit(0),
  error => {
    console.error(error);
    process.exit(1);
  },
);
