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
  expect(await client.post('/confirm', { token }), 200, /Topic saved/);
  expect(await client.post('/confirm', { token: 'f00' }), 410, /has expired/);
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
    await client.get(`/messages?topic=markup&body=${query}&zone=${query}`, { 'accept-language': 'zh' }),
    await client.get(`/actions/reset?group=${query}`),
  ];
  for (const { text: html, headers } of replies) {
    assert.match(html, /&lt;b-x&gt;/);
    assert.doesNotMatch(html, /<b-x/);
    assert.match(headers['content-security-policy'], /^default-src 'none'; script-src 'self';/);
  }
});

test('a download has the whole body, and is never a page', async () => {
  // Longer than the part that the message's page shows.
  const body = `<html>${'x'.repeat(100 << 10)}</html>`;
  await client.act('topic', topicForm('downloads'));
  await client.act('send', { topic: 'downloads', body });

  const { text, headers } = expect(await client.get('/message/body?topic=downloads&queue=0&offset=0'), 200);
  assert.equal(text, body);
  assert.equal(headers['content-type'], 'application/octet-stream');
  assert.equal(headers['x-content-type-options'], 'nosniff');
  assert.match(headers['content-disposition'], /^attachment; filename=message-\w+\.bin$/);
  expect(await client.get('/message/body?topic=downloads&queue=0&offset=1'), 404, /no message at offset 1/);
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
  assert.deepEqual(await listed('q=paged&sort=-name&page=2'), names.slice(0, 3).reverse());
});

test('editing a topic or a group starts from its settings', async () => {
  await client.act('topic', { ...topicForm('edited'), retention: '36h' });
  assert.match(await client.page('/actions/topic?name=edited&edit=1'), /value="1day12h"/);
  await client.act('topic', { ...topicForm('edited'), edit: 1, queues: 3, retention: 'forever' });
  assert.match(await client.page('/actions/topic?name=edited&edit=1'), /name="queues" value="3"[^]*value="forever"/);
  expect(await client.post('/actions/topic', topicForm('edited')), 400, /topic edited exists/);
  await client.act('delete-topic', { name: 'edited' });
  assert.doesNotMatch(await client.page('/topics?q=edit'), />edited</);

  await client.act('group', { name: 'edited', max_attempts: 3, backoff: '1s 90s' });
  await client.act('group', { name: 'edited', edit: 1, max_attempts: 4, disabled: 'on' });
  assert.match(await client.page('/actions/group?name=edited&edit=1'), /value="4"[^]*value="1s 1m30s"/);
  assert.match(await client.page('/group?name=edited'), /consumption is disabled/);
  expect(await client.post('/actions/group', { name: 'edited', max_attempts: 3 }), 400, /exists/);
  await client.act('delete-group', { name: 'edited' });
  assert.match(await client.page('/groups'), /No consumer groups yet/);
});

test('a form that has grown old changes only the fields that were touched', async () => {
  await client.act('group', { name: 'stale', max_attempts: 3 });
  const group = await client.editForm('group', 'stale');
  await client.act('group', group({ disabled: 'on' }));
  await client.act('group', group({ max_attempts: 5 }));
  await client.shows('/group?name=stale', /consumption is disabled/, /Maximum attempts 5/);

  await client.act('topic', topicForm('stale'));
  const topic = await client.editForm('topic', 'stale');
  await client.act('topic', topic({ queues: 3 }));
  await client.act('topic', topic({ retention: '2h' }));
  assert.match(await client.page('/actions/topic?name=stale&edit=1'), /name="queues" value="3"[^]*value="2h"/);

  const tokens = [await client.preview('topic', topic({ queues: 4 })), await client.preview('group', group({ max_attempts: 6 }))];
  await client.act('delete-topic', { name: 'stale' });
  await client.act('delete-group', { name: 'stale' });
  expect(await client.post('/confirm', { token: tokens[0] }), 400, /does not exist[^]*name="queues" value="4"/);
  expect(await client.post('/confirm', { token: tokens[1] }), 400, /does not exist[^]*value="6"/);
  for (const list of ['topics', 'groups']) assert.doesNotMatch(await client.page(`/${list}?q=stal`), />stale</);
});

test('a review refuses what the change would, and keeps the input', async () => {
  await client.act('topic', { ...topicForm('strict'), DELAY: 'on' });
  expect(await client.post('/actions/send', { topic: 'strict', body: 'kept', message_group: 'ann' }), 400, /FIFO[^]*kept</);
  expect(await client.post('/actions/topic', { ...topicForm('huge'), queues: 1 << 30 }), 400, /value="huge"/);

  const chinese = await client.post('/actions/topic', topicForm('strict'), { 'accept-language': 'zh' });
  expect(chinese, 400, /名称已被占用/);
  expect(await client.post('/actions/topic', topicForm('a b'), { 'accept-language': 'zh' }), 400, /无效的值/);
});

test('a delayed message is found by its key, and counted by a deletion', async () => {
  await client.act('send', { topic: 'strict', body: 'later', keys: 'ann', delay: '1h' });

  await client.shows('/messages?topic=strict&key=ann', /is delayed, and enters its queue on broker-a at/);
  expect(await client.post('/actions/delete-topic', { name: 'strict' }), 200, /Would be lost[^]*1 delayed messages of strict/);
});

test('lite topics are listed and browsed', async () => {
  await client.act('topic', { ...topicForm('chat'), NORMAL: '', LITE: 'on' });
  for (const name of ['ann', 'bob', 'bob']) await client.act('send', { topic: 'chat', lite_topic: name, body: `to ${name}` });
  await client.shows('/topic?name=chat', /Lite topics/, /Messages retained 3 /, /Retention 3d broker default/);
  await client.shows('/lite-topics?topic=chat', /2 in all .* ann \S+ 1 .* bob \S+ 2 /);
  assert.doesNotMatch(await client.page('/lite-topics?topic=chat&prefix=b'), />ann</);
  await client.shows('/messages?topic=chat&body=bob', /2 found .* \/ bob 1 to bob/);
});

test('a time in a link is UTC unless the link names its zone', async () => {
  const inAnHour = new Date(Date.now() + 3600000).toISOString().slice(0, 19);
  const [path, headers] = [`/messages?topic=markup&from=${inAnHour}`, { cookie: 'raftmq_zone=Asia/Calcutta' }];
  expect(await client.get(path, headers), 200, /Calcutta[^]*Stored from \(UTC\)[^]*0 found/);
  expect(await client.get(`${path}&zone=Asia/Shanghai`, headers), 200, /1 found/);
  expect(await client.get(`${path}&zone=Mars`), 400, /unknown time zone/);
  expect(await client.get('/', { cookie: 'raftmq_zone=Mars' }), 200, /Time zone: UTC/);
  assert.equal((await new Client().get('/language?to=en&next=//other.raftmq.test')).headers.location, '/');
});

test('a lower retention limit shows the unread messages that it deletes', async () => {
  await client.act('topic', topicForm('backlog'));
  for (const body of ['one', 'two']) await client.act('send', { topic: 'backlog', body });
  const preview = limit => client.post('/actions/topic', { ...topicForm('backlog'), edit: 1, ...limit });
  assert.doesNotMatch((await preview({ retention_bytes: '10' })).text, /Unread messages that expire/);
  expect(await preview({ retention: '1ms' }), 200, /Unread messages that expire<\/dt><dd>2<[^]*Grace period<\/dt><dd>1m</);
  const harmless = await preview({ retention_bytes: '10 GiB' });
  expect(harmless, 200, /retention_bytes: not set → 10GiB/);
  assert.doesNotMatch(harmless.text, /unread/i);
});

test('a misspelt name is an error with the nearest one', async () => {
  await client.act('group', { name: 'backlog', max_attempts: 3 });
  const paths = ['/topic?name', '/messages?topic', '/timers?topic', '/transactions?topic', '/lite-topics?topic',
    '/group?name', '/lite-topics?topic=chat&group', '/actions/reset?group'];
  for (const path of paths) expect(await client.get(`${path}=baklog`), 400, /baklog does not exist; did you mean backlog\?/);
  expect(await client.get('/messages?topic=%25DLQ%25baklog'), 400, /%DLQ%baklog does not exist/);
  assert.doesNotMatch(await client.page('/topics?q=bak'), /baklog/);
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
