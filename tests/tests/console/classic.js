// The cluster of classic_clients.rs: `billing` has two classic members and 11 dead letters, and `nightly` is offline.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');

const { Client, eventually, expect, plain } = require('./client');

const client = new Client();
const LETTERS = '/messages?topic=%25DLQ%25billing';
const lines = reply => expect(reply, 200).text.trim().split('\n').map(JSON.parse);

/**
 * The ids of the messages on this page and all older ones.
 * @param {string} path
 * @returns {Promise<string[]>}
 */
async function ids(path) {
  const html = await client.page(path);
  const next = html.match(/rel="next" href="([^"]+)"/)?.[1];
  return [...[...html.matchAll(/>([AB]\d+)<\/a>/g)].map(match => match[1]), ...(next ? await ids(plain(next)) : [])];
}

test('a consumer group shows its dead letters, attempt limit, conflict and queue holders', () => client.shows('/group?name=billing',
  /Dead letters that were not resent: 11/, /Show all 11/, /Consumers 2 Maximum attempts 3 set by the classic client/,
  /Conflicting subscriptions: consumer group billing subscribes to orders differently: one with "\*", two with/,
  /orders broker-a \/ 0 one 20 60/, /orders broker-b \/ 0 two locked 20 60/));

test('the preview of a reset counts the retries that go on', async () => {
  const preview = group => client.post('/actions/reset', { group, topic: 'orders', to: 'end' });
  assert.match(plain(expect(await preview('billing'), 200).text), /Retries of classic consumers 2 go on\..* --skipRetries/);
  assert.doesNotMatch(expect(await preview('nightly'), 200).text, /Retries of classic consumers/);
});

test('a broadcasting consumer group is listed, though it stores nothing', async () => {
  await client.shows('/groups', /cache 2 /);
  await client.shows('/group?name=cache', /it broadcasts.* one .* two /);
});

test('clients and transactions show no internal names', async () => {
  await client.shows('/clients', /push consumer remoting JAVA 5\.3\.1 billing/, /producer remoting JAVA 5\.3\.1 shop/);
  await client.shows('/transactions', /orders half shop producer group/);
  for (const path of ['/clients', '/transactions']) assert.doesNotMatch(await client.page(path), /INNER_PRODUCER|PGROUP|RETRY/);
});

test('a client is shown with its quota', async () => {
  for (const path of ['/clients', '/topic?name=orders', '/group?name=billing']) {
    await client.shows(path, / one (\S+ )?quota: 5,000 messages\/s push consumer/);
  }
});

test('a message is not shown as consumed while it is retried or dead-lettered', async () => {
  const at = offset => `/message?topic=orders&broker=broker-a&queue=0&offset=${offset}`;
  await client.shows(at(1), /billing dead-lettered dead-lettered at .*, after attempt 3/, /nightly not consumed/);
  await client.shows(at(6), /billing retrying next attempt in/);
  await client.shows(at(7), /billing consumed/);
  await client.shows('/message?topic=%25DLQ%25billing&broker=broker-b&queue=0&offset=4', /Dead letter of billing Origin orders Attempts 3/);
});

test('browsing reaches each message of both broker groups once, and filters combine', async () => {
  const all = await ids('/messages?topic=orders');
  for (const prefix of 'AB') {
    assert.deepEqual(all.filter(id => id[0] === prefix), Array.from({ length: 60 }, (_, n) => `${prefix}${59 - n}`));
  }
  assert.deepEqual(await ids('/messages?topic=orders&tag=paid'), all.filter(id => id.slice(1) % 2 === 0));
  const body = encodeURIComponent('单 7;');
  assert.deepEqual((await ids(`/messages?topic=orders&tag=open||x&body=${body}`)).sort(), ['A7', 'B7']);
  assert.deepEqual(await ids(`/messages?topic=orders&key=k&broker=broker-b&body=${body}`), ['B7']);
  assert.deepEqual(await ids(`/messages?topic=orders&key=k&tag=paid&body=${body}`), []);
  assert.deepEqual(await ids(`${LETTERS}&id=B3`), ['B3']);
  expect(await client.get('/messages?topic=orders&before=x'), 400, /before: /);
  expect(await client.get('/messages?topic=missing'), 400, /missing/);
});

test('dead letters are exported with their bodies', async () => {
  assert.equal(lines(await client.get('/dead-letters/export?group=billing&all=1')).length, 11);
  assert.equal(lines(await client.get('/dead-letters/export?group=billing&all=1&tag=open')).length, 5);
  const [binary, text] = lines(await client.post('/dead-letters/export', { group: 'billing', 'letter:0:broker-a': 'on', 'letter:3:broker-b': 'on' }));
  assert.deepEqual([binary.id, binary.body, binary.body_base64], ['A0', undefined, '/wA=']);
  assert.deepEqual([text.id, text.topic, text.attempts, text.tag, text.keys, text.body], ['B3', 'orders', 3, 'open', ['k'], '订单 3;']);
  expect(await client.post('/dead-letters/export', { group: 'billing', 'letter:9:broker-a': 'on' }), 404);
});

test('a binary body is downloaded byte for byte, also from a dead letter', async () => {
  for (const topic of ['orders', '%25DLQ%25billing']) {
    const { bytes, headers } = expect(await client.get(`/message/body?topic=${topic}&broker=broker-b&queue=0&offset=0`), 200);
    assert.deepEqual([...bytes], [0xff, 0]);
    assert.equal(headers['content-disposition'], 'attachment; filename=message-B0.bin');
  }
});

test('chosen dead letters are resent', async () => {
  expect(await client.post('/actions/resend', { group: 'billing' }), 400, /select 1 to 512/);
  const chosen = { group: 'billing', 'letter:1:broker-a': 'on', 'letter:4:broker-a': 'on', 'letter:2:broker-b': 'on' };
  expect(await client.act('resend', chosen), 200, /3 messages of orders delivered again to billing/);
  assert.deepEqual((await ids('/messages?topic=%25RETRY%25billing')).sort(), ['A1', 'A4', 'B2']);
  await client.shows(LETTERS, /A4 \S+ \S+ resent orders 3/, /A5 \S+ \S+ orders 3/);
});

test('the overview reports lags and dead letters, and lists sort by them', async () => {
  await client.shows('/', /lag by more than 30s: 2\./, /not resent: 8\./, /nightly 120 /, /billing 83 /, /NameServers up 2 of 2/,
    /Conflicting subscriptions: 1\./);
  await client.shows('/groups?sort=-lag', /nightly .* billing /);
  await client.shows('/groups?sort=-pending', /billing .* nightly /);
  await client.shows('/topics?sort=bytes', /%DLQ%billing .* orders .* 121 [\d.]+ KiB 3d /);
});

test('a chart has history', () => eventually(async () => {
  assert.ok(await client.chartPoints('/topic?name=orders') >= 4);
}));
