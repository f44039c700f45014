// One broker with admin.secret_file, a backup, a disk above log.disk_high and a certificate that expires in
// 10 days. That of the other NameServer, at $NAMESERVER, expires in 5.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');

const { Client, expect, topicForm } = require('./client');

const client = new Client();

test('the overview checks disks, certificates and backups', () => client.shows('/',
  /Disks above log\.disk_high : broker-a\/1\./, /certificate or CA of broker-a\/1 expires at/,
  new RegExp(`certificate or CA of ${process.env.NAMESERVER} expires at`), /First certificate expiry in 4d 23h/, /Current backups 1 of 1/));

test('tiered storage is not shown while it is off', async () => {
  for (const path of ['/', '/topics', '/topic?name=orders']) assert.doesNotMatch(await client.page(path), /Tiered|Upload lag/);
});

test('only sending is offered, and it works', async () => {
  for (const path of ['/', '/topics', '/topic?name=orders', '/groups', '/group?name=billing', '/dead-letters']) {
    const html = await client.page(path);
    assert.match(html, /mqadmin --secret-file/);
    assert.doesNotMatch(html, /actions(\/|&#x2f;)(?!send)/, path);
  }
  await client.act('send', { topic: 'orders', body: 'hello' });
});

test('other actions are refused before their preview', async () => {
  expect(await client.get('/actions/topic'), 403, /admin\.secret_file is set/);
  expect(await client.post('/actions/topic', topicForm('t')), 403, /admin\.secret_file is set/);
});
