// Follows classic.js, after the leader of broker-a and the second NameServer were killed.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');

const { Client, expect } = require('./client');

const client = new Client();

test('the new leader has the history of a page that was never viewed', async () => {
  await client.shows('/topics', /orders/);
  assert.ok(await client.chartPoints('/group?name=nightly') >= 3);
});

test('the overview names the missing replica and NameServer', () => client.shows('/',
  /Broker group broker-a is missing a replica/, /Replicas up 5 of 6/, /NameServer \S+ is unreachable from broker-/, /NameServers up 1 of 2/));

test('neither a resend nor a redrive repeats a resent dead letter', async () => {
  expect(await client.act('resend', { group: 'billing', 'letter:1:broker-a': 'on', 'letter:2:broker-a': 'on' }), 200, />1 messages of orders delivered again/);
  expect(await client.act('redrive', { group: 'billing' }), 200, />7 messages of orders delivered again/);
  await client.shows('/messages?topic=%25RETRY%25billing&tag=*', /11 found/);
  await client.shows('/', /No dead letter is waiting/);
});
