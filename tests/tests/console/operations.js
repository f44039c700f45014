// Reviews and confirms the actions of operations.rs in Chromium, and writes the pages' texts to $SHOWN.
//
// $ACTIONS lists them, each with its fields as a query. With $KILLS, that process dies after the review; the
// plan is then reviewed again, and the first one is confirmed. Each confirmation is sent twice.
'use strict';

const assert = require('node:assert/strict');
const { execFileSync } = require('node:child_process');
const { writeFileSync } = require('node:fs');
const { test } = require('node:test');

const { launchChromium } = require('./chromium');
const { Client, WAIT_MS, expect, topicForm } = require('./client');

/** @type {string[]} */
const actions = JSON.parse(process.env.ACTIONS);
const kills = JSON.parse(process.env.KILLS);
const client = new Client();

/** @param {import('playwright-core').Page} page */
const textOf = async page => (await page.locator('main').innerText()).replace(/\s+/g, ' ');

/**
 * Submits the fields as the action's form or button does.
 * @param {import('playwright-core').BrowserContext} context
 * @param {string} action
 */
async function review(context, action) {
  const page = await context.newPage();
  await page.goto(new URL('/timers', process.env.CONSOLE).href);

  await page.evaluate(path => {
    const form = Object.assign(document.createElement('form'), { method: 'post', action: path });
    document.body.appendChild(form).submit();
  }, `/actions/${action}`);
  await page.waitForURL(/actions/);
  return page;
}

/** @param {import('playwright-core').Page} page */
async function confirm(page) {
  // A real double click can cancel both navigations, so its first request is sent beside the browser.
  const token = await page.locator('[name=token]').inputValue();
  await Promise.all([client.post('/confirm', { token }), page.getByRole('button', { name: 'Confirm' }).click()]);
  await page.waitForURL(/confirm/);

  const text = await textOf(page);
  assert.doesNotMatch(text, /Request failed|has expired/);
  return text;
}

test('the actions are reviewed and confirmed', async context => {
  const browser = await launchChromium();
  context.after(() => browser.close());
  const tabs = await browser.newContext({ locale: 'en-US', timezoneId: 'UTC' });
  tabs.setDefaultTimeout(WAIT_MS);
  await tabs.addCookies([{ name: 'raftmq_zone', value: 'UTC', url: process.env.CONSOLE }]);
  const reviewAll = () => Promise.all(actions.map(action => review(tabs, action)));

  const pages = await reviewAll();
  if (kills) process.kill(kills, 'SIGKILL');
  const plans = await Promise.all((kills ? await reviewAll() : pages).map(textOf));
  const outcomes = await Promise.all(pages.map(confirm));

  writeFileSync(process.env.SHOWN, JSON.stringify(plans.map((plan, index) => [plan, outcomes[index]])));
});

if (kills) {
  test('an edit form opens while a broker group is down', async () => {
    const name = 'skip-true-true';
    assert.match(await client.page(`/actions/topic?name=${name}&edit=1`), /name="queues" value="1"/);
    assert.match(await client.page(`/actions/group?name=${name}&edit=1`), /name="max_attempts" value="1"/);
  });
} else {
  test('a redrive that finds nothing cannot be confirmed', async () => {
    const review = await client.post('/actions/redrive', { group: 'redrive-true-false' });

    expect(review, 200, /Nothing to change/);
    assert.doesNotMatch(review.text, />Confirm</);
  });

  test('an old form does not create its topic again in one broker group', async () => {
    await client.act('topic', topicForm('moved'));
    const form = (await client.editForm('topic', 'moved'))({ queues: 2 });
    const token = await client.preview('topic', form);
    execFileSync(process.env.MQADMIN, 'deleteTopic -t moved -b broker-b --force --yes'.split(' '));

    expect(await client.post('/confirm', { token }), 400, /moved was deleted from broker-b/);
    expect(await client.post('/actions/topic', form), 400, /moved was deleted from broker-b/);
  });
}
