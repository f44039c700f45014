// The cluster of notices.rs. The user `shop` has every permission on topics and consumer groups, but none on the cluster.
//
// $SECURITY_DIR has the files of `mqadmin initSecurity`.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { test } = require('node:test');

const { Client, eventually, expect, plain } = require('./client');

const admin = new Client();
const shop = new Client();
const adminPassword = readFileSync(`${process.env.SECURITY_DIR}/admin.yml`, 'utf8').match(/^secretKey: (.*)$/m)[1];

/** @param {{ text: string }} reply of a confirmation */
const continuation = reply => plain(reply.text.match(/href="([^"]+)">Continue/)[1]);

test('both users log in', () => eventually(async () => {
  expect(await admin.post('/login', { user: 'admin', password: adminPassword }), 303);
  expect(await shop.post('/login', { user: 'shop', password: process.env.SHOP_PASSWORD }), 303);
}));

test('a dropped repeat names the first message, and leads to it', async () => {
  const first = await shop.act('send', { topic: 'payments', keys: 'pay-7', body: 'paid' });
  assert.match(first.text, /Message sent/);
  const [, firstId] = continuation(first).match(/id=(\w+)/);

  for (const body of ['paid', 'another body']) {
    const repeat = await shop.act('send', { topic: 'payments', keys: 'pay-7', body });
    assert.doesNotMatch(repeat.text, /Message sent/);
    assert.match(plain(repeat.text), new RegExp(`dropped as a repeat.* message ${firstId} had the same key`));
    await shop.shows(continuation(repeat), /1 found .* pay-7 paid /);
  }
});

test('a traced message has a timeline with its repeats', async () => {
  await shop.shows('/message?topic=payments&queue=0&offset=0', /Timeline .* SENT .* REPEATED .* REPEATED /);
  await shop.shows('/messages?topic=payments&key=unknown', /No message matches/, /Timeline Nothing is recorded/);
  await shop.shows('/message?topic=orders&queue=0&offset=0', /The topic is not traced/);
  await shop.shows('/topic?name=payments', /The topic is traced/);
});

test('the repeat of a delayed message leads to the timers', async () => {
  const reminder = { topic: 'reminders', keys: 'pay-7', body: 'due', delay: '1h' };
  await shop.act('send', reminder);

  const repeat = expect(await shop.act('send', reminder), 200, /dropped as a repeat/);
  await shop.shows(continuation(repeat), /1 waiting/);
});

test('deduplication is shown on the topic, its searches and its messages', async () => {
  const paths = ['/topic?name=payments', '/messages?topic=payments', '/messages?topic=payments&id=DROPPED', '/message?topic=payments&queue=0&offset=0'];
  for (const path of paths) await shop.shows(path, /deduplicates by keys for 1h\./);

  assert.doesNotMatch(await shop.page('/topic?name=orders'), /topic deduplicates by/);
});

test('quotas are shown with their topic and consumer group', async () => {
  await admin.shows('/topic?name=orders', /quota limits sends to 1,000 messages\/s, 1\.0 MiB\/s/, /billing quota: 50 messages\/s/);
  await admin.shows('/group?name=billing', /quota limits deliveries to 50 messages\/s/);
  await admin.shows('/message?topic=orders&queue=0&offset=0', /billing not consumed quota: 50 messages\/s/);

  assert.doesNotMatch(await admin.page('/group?name=shipping'), /quota limits/);
});

test('a user who may not list quotas is told so', async () => {
  for (const path of ['/topic?name=orders', '/group?name=billing']) await shop.shows(path, /Quotas are not shown/);
  await shop.shows('/message?topic=orders&queue=0&offset=0', /billing not consumed shipping not consumed/);
});

test('a hand-over is shown until the earlier messages are consumed', async () => {
  const notice = /ledger waits for a hand-over in 1 of the queues of accounts .* to consume first: 1\./;
  await shop.shows('/topic?name=accounts', notice);
  await shop.shows('/group?name=ledger', notice, /broker-a \/ 0 1 to consume first/, /broker-a \/ 1 waits for a hand-over/);

  // About half of the message groups have moved to the new queue.
  for (let number = 0; number < 16; number++) {
    await shop.act('send', { topic: 'accounts', message_group: `account-${number}`, body: 'paid' });
  }
  await shop.shows('/message?topic=accounts&queue=1&offset=0', /ledger not consumed its queue waits for a hand-over/);

  await shop.act('reset', { group: 'ledger', topic: 'accounts', to: 'end' });
  await eventually(async () => assert.doesNotMatch(await shop.page('/group?name=ledger'), /waits for a hand-over/));
});

test('a resent copy names its recipient, and is not tracked in other consumer groups', async () => {
  await shop.act('resend-message', { group: 'billing', topic: 'orders', broker: 'broker-a', queue: 0, offset: 0 });
  await shop.act('reset', { group: 'shipping', topic: 'orders', to: 'end' });

  const listed = await shop.page('/messages?topic=orders');
  assert.equal(listed.match(/copy for billing/g)?.length, 1);
  await shop.shows('/message?topic=orders&queue=0&offset=1',
    /copy of an earlier message.* Only billing receives it/, /billing not consumed/, /shipping not a recipient/);

  const original = plain(await shop.page('/message?topic=orders&queue=0&offset=0'));
  assert.match(original, /shipping skipped/);
  assert.doesNotMatch(original, /copy of an earlier message/);

  await shop.act('delete-group', { name: 'billing' });
  await shop.shows('/message?topic=orders&queue=0&offset=1', /consumer group was deleted, so nobody receives it/);
});
