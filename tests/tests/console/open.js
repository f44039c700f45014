// A console on loopback with authentication off, and with console_hosts = mq.raftmq.test.
'use strict';

const assert = require('node:assert/strict');
const { test } = require('node:test');

const { Client, eventually, expect, topicForm } = require('./client');

const client = new Client();

test('the broker group has a leader', () => eventually(async () => {
  assert.match(await client.page('/'), /healthy/);
  await client.page('/topics');
}));

test('a foreign Host header is refused', async () => {
  for (const host of ['other.raftmq.test', 'localhost.raftmq.test:80', '127.0.0.1.raftmq.test']) {
    expect(await client.get('/', { host }), 421, /console_hosts/);
    expect(await client.post('/actions/topic', topicForm('t'), { host, origin: `http://${host}` }), 421);
  }
  for (const host of ['localhost:1', 'MQ.raftmq.test', '[::1]:80']) expect(await client.get('/', { host }), 200);
});

test('a cross-site request changes nothing, even with a valid token', async () => {
  const token = await client.preview('topic', topicForm('confirmed'));
  const foreign = [
    { origin: 'http://other.raftmq.test' },
    { origin: `http://${client.url.hostname}:1` },
    { origin: 'null' },
    { origin: undefined },
    { 'sec-fetch-site': 'same-site' },
  ];
  for (const headers of foreign) expect(await client.post('/confirm', { token }, headers), 403, /cross-site/);
  expect(await client.get(`/confirm?token=${token}`), 405);
  assert.doesNotMatch(await client.page('/topics'), /confirmed/);

  expect(await client.post('/confirm', { token }), 200);
  assert.match(await client.page('/topics'), /confirmed/);
  expect(await client.post('/confirm', { token }), 410, /already used/);
});

test('text from users is never markup', async () => {
  const text = '"\'></textarea></pre><b-x>';
  const query = encodeURIComponent(text);
  const message = { topic: 'markup', body: text, tag: text, keys: text, properties: `${text}=${text}` };
  await client.act('topic', topicForm('markup'));
  await client.act('send', message);
  const replies = [
    await client.post('/actions/send', message),
    await client.post('/actions/send', { ...message, delay: 'never' }),
    await client.get('/messages?topic=markup'),
    await client.get(`/messages?topic=markup&key=${query}`),
    await client.get('/message?topic=markup&queue=0&offset=0'),
    await client.get('/message?topic=markup&queue=0&offset=0&view=hex'),
    await client.get(`/topics?q=${query}`),
    await client.get(`/actions/reset?group=${query}`),
  ];
  for (const { text: html, headers } of replies) {
    assert.match(html, /&lt;b-x&gt;/);
    assert.doesNotMatch(html, /<b-x/);
    assert.match(headers['content-security-policy'], /^default-src 'none'; script-src 'self';/);
  }
});

test('lists are paged and searchable', async () => {
  const names = Array.from({ length: 53 }, (_, i) => `paged-${String(i).padStart(2, '0')}`);
  await Promise.all(names.map(name => client.act('topic', topicForm(name))));
  const listed = async query => [...(await client.page(`/topics?${query}`)).matchAll(/>(paged-\d+)</g)].map(match => match[1]);
  assert.deepEqual(await listed('q=PAGED'), names.slice(0, 50));
  assert.match(await client.page('/topics?q=PAGED'), /1–50 of 53[^]*topics\?q=PAGED&amp;page=2">Next/);
  assert.deepEqual(await listed('q=paged&page=2'), names.slice(50));
  assert.deepEqual(await listed('q=paged&page=999'), names.slice(50));
  assert.deepEqual(await listed('q=ged-07'), ['paged-07']);
});

test('editing a topic or a group starts from its settings', async () => {
  await client.act('topic', { ...topicForm('edited'), retention: '36h' });
  assert.match(await client.page('/actions/topic?name=edited&edit=1'), /value="1day12h"/);
  await client.act('topic', { ...topicForm('edited'), edit: 1, queues: 3, retention: 'forever' });
  assert.match(await client.page('/actions/topic?name=edited&edit=1'), /name="queues" value="3"[^]*value="forever"/);
  await client.act('topic', topicForm('edited'), 400);
  await client.act('delete-topic', { name: 'edited' });
  assert.doesNotMatch(await client.page('/topics?q=edit'), />edited</);

  await client.act('group', { name: 'edited', max_attempts: 3, backoff: '1s 90s' });
  await client.act('group', { name: 'edited', edit: 1, max_attempts: 4, disabled: 'on' });
  assert.match(await client.page('/actions/group?name=edited&edit=1'), /value="4"[^]*value="1s 1m30s"/);
  assert.match(await client.page('/group?name=edited'), /Delivery is disabled/);
  expect(await client.post('/actions/group', { name: 'edited', max_attempts: 3 }), 400, /exists/);
  await client.act('delete-group', { name: 'edited' });
  assert.match(await client.page('/groups'), /No consumer groups yet/);
});

test('bad input gets a clear error', async () => {
  expect(await client.post('/actions/topic', topicForm('a b')), 400, /name: /);
  expect(await client.post('/actions/topic', { ...topicForm('t'), queues: -1 }), 400, /queues: /);
  expect(await client.post('/actions/topic', { ...topicForm('t'), NORMAL: '' }), 400, /message types: /);
  expect(await client.post('/actions/send', { topic: 'markup', body: 'x'.repeat(256 << 10) }), 413, /larger than/);
  expect(await client.get('/messages?topic=markup&from=yesterday'), 400, /from: /);
  expect(await client.get('/topics?page=last'), 400, /page: /);
  expect(await client.get('/topic?name=missing'), 400, /missing/);
  expect(await client.get('/message?topic=markup&queue=0&offset=9'), 404, /no message at offset 9/);
  expect(await client.get('/actions/unknown'), 404);
  expect(await client.get('/unknown'), 404);
});
