// The cluster of holds.rs. `billing` holds the full topic `orders`, and `audit` holds `events`. The user `viewer`
// has only the permission Get on `orders`.
//
// $SECURITY_DIR has the files of `mqadmin initSecurity`.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { test } = require('node:test');

const { Client, eventually, expect, plain, topicForm } = require('./client');

const admin = new Client();
const viewer = new Client();
const adminPassword = readFileSync(`${process.env.SECURITY_DIR}/admin.yml`, 'utf8').match(/^secretKey: (.*)$/m)[1];

const HOLD = /billing keeps messages of orders past their retention time: about 5\d\.\d KiB are unread\. Last activity: .* mqadmin forgetTopic -g billing -t orders/;

test('both users log in', () => eventually(async () => {
  expect(await admin.post('/login', { user: 'admin', password: adminPassword }), 303);
  expect(await viewer.post('/login', { user: 'viewer', password: process.env.VIEWER_PASSWORD }), 303);
}));

test('a hold and a refusal are shown on the overview, the topic and the consumer group', async () => {
  await admin.shows('/', HOLD, /Sends to orders are refused for lack of space/, /audit keeps messages of events/);
  await admin.shows('/topic?name=orders', HOLD, /broker-a refuses sends for lack of space\. .*size limit of 20 KiB/, /Forget topic/);
  await admin.shows('/group?name=billing', HOLD);
});

test('a user who may not see the consumer group learns only the size', async () => {
  await viewer.shows('/topic?name=orders', /Consumer groups that you may not see keep messages/, /refuses sends for lack of space\. The details need/);
  await viewer.shows('/', /Sends to orders are refused/);

  for (const path of ['/', '/topic?name=orders']) assert.doesNotMatch(await viewer.page(path), /billing|audit|events/);
  expect(await viewer.post('/actions/forget-topic', { group: 'billing', topic: 'orders' }), 403);
});

test('forgetting the topic ends both', async () => {
  const fields = { group: 'billing', topic: 'orders' };
  assert.match(plain(expect(await admin.post('/actions/forget-topic', fields), 200).text), /Would be lost 5 messages of orders that billing has not consumed/);
  assert.match((await admin.act('forget-topic', fields)).text, /Lost[^]*5 messages of orders/);

  await eventually(async () => assert.doesNotMatch(await admin.page('/topic?name=orders'), /keeps messages|refuses sends/));
});

test('the forms set expire_unread, and leave it alone unless it is chosen', async () => {
  const group = { name: 'audit', edit: 1, max_attempts: 17 };
  await admin.shows('/actions/group?name=audit&edit=1', /Unread messages unchanged stay until they are consumed expire like consumed ones/);
  await admin.act('group', { ...group, expire_unread: 'true' });
  await admin.act('group', group);
  await admin.shows('/group?name=audit', /Unread messages expire with/, /Messages of events that have expired unread: 3\./);

  await admin.act('topic', { ...topicForm('metrics'), expire_unread: 'true' });
  await admin.act('topic', { ...topicForm('metrics'), edit: 1 });
  await admin.shows('/topic?name=metrics', /Unread messages expire with/);
  await admin.act('topic', { ...topicForm('metrics'), edit: 1, expire_unread: 'false' });
  assert.doesNotMatch(await admin.page('/topic?name=metrics'), /Unread messages expire/);
});
