// A console with auth.mode on. $SECURITY_DIR has the files of `mqadmin initSecurity`.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { test } = require('node:test');

const { Client, eventually, expect, topicForm } = require('./client');

const file = name => readFileSync(`${process.env.SECURITY_DIR}/${name}`, 'utf8');
const root = { user: 'admin', password: file('admin.yml').match(/^secretKey: (.*)$/m)[1] };
const [admin, tenant] = [new Client(), new Client()];
// The script runs against several consoles of one cluster.
const name = `tenant${admin.url.port}`;
const [own, other] = [`${name}-orders`, `private${admin.url.port}`];
const logIn = password => eventually(async () => expect(await tenant.post('/login', { user: name, password }), 303));

test('nothing is shown or changed without a login', async () => {
  const paths = ['/', '/topics', '/topic?name=t', '/groups', '/group?name=g', '/clients', '/messages', '/message',
    '/message/body', '/dead-letters', '/dead-letters/export', '/lite-topics', '/timers', '/transactions', '/users', '/actions/topic'];
  for (const path of paths) assert.match(expect(await admin.get(path), 303).headers.location, /^\/login/);
  expect(await admin.post('/actions/topic', topicForm('t')), 303);
  expect(await admin.post('/confirm', { token: '0' }), 303);
  expect(await admin.get('/', { cookie: `raftmq_session_${admin.url.port}=${'0'.repeat(64)}` }), 303);
  for (const user of ['admin', 'nobody', '']) {
    expect(await admin.post('/login', { user, password: 'wrong' }), 403, /unknown access key or wrong secret key/);
  }
  expect(await admin.post('/login', root, { origin: 'http://other.raftmq.test' }), 403);
  assert.equal(admin.cookie, '');
});

test('a login leads back to the page, never to another site', async () => {
  for (const next of ['//other.raftmq.test', '/\\other.raftmq.test', 'http://other.raftmq.test', '/\t/other.raftmq.test']) {
    assert.equal((await admin.post('/login', { ...root, next })).headers.location, '/');
  }
  const { headers } = await admin.post('/login', { ...root, next: '/topics?q=a' });
  assert.equal(headers.location, '/topics?q=a');
  assert.match(headers['set-cookie'][0], /; HttpOnly; SameSite=Strict$/);
  await eventually(async () => assert.match(await admin.page('/'), /healthy[^]*<meter/));
});

test('over TLS the cookie is Secure', async () => {
  // The certificate is for the node's address, not for the console's.
  const tls = { ca: file('ca.pem'), checkServerIdentity: () => undefined };
  const { headers } = await new Client(`https://${admin.url.host}`, tls).post('/login', root);
  assert.match(headers['set-cookie'][0], /; Secure$/);
});

test('a user sees and changes only what its policies allow', async () => {
  const form = { name, password: 'tenant-password' };
  assert.doesNotMatch((await admin.post('/actions/user', form)).text, /tenant-password/);
  await admin.act('user', form);
  await admin.act('policy', { name, resource: `Topic:${name}-*`, actions: 'All' });
  await admin.act('topic', topicForm(other));
  await admin.act('send', { topic: other, body: 'confidential' });
  await admin.act('group', { name: other, max_attempts: 1 });
  await admin.act('reset', { group: other, topic: other, to: 'begin' });
  await admin.shows('/', new RegExp(`${other} 1 `));
  await logIn('tenant-password');
  await eventually(() => tenant.act('topic', topicForm(own)));
  await tenant.act('send', { topic: own, body: 'hello' });
  assert.match(await tenant.page(`/messages?topic=${own}`), /hello/);
  assert.equal(await tenant.page(`/message/body?topic=${own}&queue=0&offset=0`), 'hello');
  assert.match(await tenant.page(`/topic?name=${own}`), /Messages retained/);
  assert.match(await tenant.page('/topics'), new RegExp(own));
  assert.doesNotMatch(await tenant.page('/topics'), new RegExp(other));
  assert.doesNotMatch(await tenant.page('/'), new RegExp(`<meter|Make leader|incomplete|${other}`));

  for (const path of [`/topic?name=${other}`, `/messages?topic=${other}`, `/message?topic=${other}&queue=0&offset=0`, '/users',
    `/message/body?topic=${other}&queue=0&offset=0`, `/dead-letters/export?group=${other}&all=1`,
    `/lite-topics?topic=${other}`, `/group?name=${other}`]) {
    assert.doesNotMatch(expect(await tenant.get(path), 403, /no permission/).text, /confidential/);
  }
  expect(await tenant.post('/actions/send', { topic: other, body: 'hello' }), 403);
  expect(await tenant.post('/actions/topic', topicForm('foreign')), 403);
  expect(await tenant.post('/actions/resend', { group: other, 'letter:0:broker-a': 'on' }), 403);
  expect(await tenant.post('/actions/transfer', { broker: 'broker-a', node: 1 }), 403);
  expect(await tenant.post('/actions/user', { name, edit: 1, super_user: 'on' }), 403);
  const token = await admin.preview('delete-topic', { name: own });
  expect(await tenant.post('/confirm', { token }), 410);

  const denied = { name, resource: `Topic:${other},Topic:${own}`, actions: 'Get', deny: 'on' };
  await admin.act('policy', denied);
  await eventually(async () => expect(await tenant.get(`/messages?topic=${own}`), 403));
  for (const resource of denied.resource.split(',')) await admin.act('delete-policy', { name, resource });

  await admin.act('delete-policy', { name, resource: `Topic:${name}-*` });
  await eventually(async () => expect(await tenant.get(`/topic?name=${own}`), 403));
  await tenant.shows('/topics', /There is no topic that you may see/);
});

test('an unused session stays ended when its user is back', async () => {
  const form = { name, password: 'tenant-password' };
  const disable = () => admin.act('user', { name, edit: 1, disabled: 'on' });
  const enable = () => admin.act('user', { name, edit: 1 });
  for (const [end, undo] of [[disable, enable], [() => admin.act('delete-user', { name }), () => admin.act('user', form)]]) {
    const { cookie } = tenant;
    await end();
    await undo();
    // This node has both changes once it shows a later one.
    await admin.act('policy', { name, resource: `Topic:${own}`, actions: 'Get' });
    await eventually(async () => {
      await logIn(form.password);
      await tenant.page(`/topic?name=${own}`);
    });
    expect(await new Client().get('/', { cookie }), 303);
  }
});

test('wrong logins are slowed, but only for their address', async () => {
  const stranger = new Client(undefined, { localAddress: '127.0.0.2' });
  const guesses = Array.from({ length: 40 }, (_, n) => stranger.post('/login', { ...root, password: `guess-${n}` }));
  const replies = await Promise.all(guesses);
  const checked = replies.filter(reply => reply.status === 403).length;
  assert.ok(checked >= 10 && checked < 20, `${checked} guesses were checked`);
  const slowed = expect(replies.find(reply => reply.status !== 403), 429, /too many failed logins/);
  assert.match(slowed.headers['retry-after'], /^[1-7]$/);
  expect(await new Client().post('/login', root), 303);
});

test('a session ends with a new password, with its user, and with a logout', async () => {
  const ended = () => eventually(async () => expect(await tenant.get('/'), 303));
  await admin.act('user', { name, edit: 1, password: 'tenant-password-2' });
  await ended();
  await logIn('tenant-password-2');
  await admin.act('user', { name, edit: 1, disabled: 'on' });
  await ended();
  await admin.act('delete-user', { name });
  assert.doesNotMatch(await admin.page('/users'), new RegExp(name));

  const { cookie } = admin;
  expect(await admin.post('/logout', {}), 303);
  expect(await admin.get('/', { cookie }), 303);
});
