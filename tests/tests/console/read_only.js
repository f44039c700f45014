// The console of a NameServer without brokers, on all interfaces and with authentication off.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');

const { Client, expect, topicForm } = require('./client');

const client = new Client();

test('pages can be read, and offer no action', async () => {
  assert.match(await client.page('/'), /read-only[^]*No broker has registered/);
  assert.doesNotMatch(await client.page('/messages'), /Send message/);
});

test('every step of an action is refused', async () => {
  expect(await client.get('/actions/topic'), 403, /not bound to loopback/);
  expect(await client.post('/actions/topic', topicForm('t')), 403, /not bound to loopback/);
  expect(await client.post('/confirm', { token: '0' }), 403, /not bound to loopback/);
});
