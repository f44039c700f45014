// One broker with tiered storage in the directory $STORE, and a tier.local_time of 1 s.
'use strict';

const assert = require('node:assert/strict');
const fs = require('node:fs');
const { test } = require('node:test');

const { Client, topicForm } = require('./client');

const client = new Client();
const store = process.env.STORE ?? assert.fail('STORE is not set');

test('a topic counts its offloaded messages, and shows both sizes', async () => {
  await client.act('topic', { ...topicForm('events'), retention: 'forever' });
  await client.act('send', { topic: 'events', body: 'hello' });
  await client.shows('/topic?name=events', /Messages retained 1 /, /Local size 0 B/, /Tiered size [1-9]/, /Upload lag/, /Retention forever/);
  await client.shows('/topics', /Local size.*Tiered size.*Upload lag/, /broker-a 1 1 [1-9]\d* B 0 B [1-9]/);
  await client.shows('/', /Tiered storage healthy/);
});

test('the overview reports a missing object', async () => {
  for (const name of fs.readdirSync(`${store}/broker-a`)) {
    const directory = `${store}/broker-a/${name}`;
    for (const file of fs.readdirSync(directory)) if (file.endsWith('.tier')) fs.rmSync(`${directory}/${file}`);
  }
  await client.get('/messages?topic=events');
  await client.shows('/', /Missing or corrupt tiered objects of broker-a: 1\./, /Tiered storage failing/);
});
