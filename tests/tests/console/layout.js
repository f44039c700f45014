// Measures the pages in Chromium, on the screen of a small laptop. crawl.rs creates the state that they show.
//
// $SECURITY_DIR has the files of `mqadmin initSecurity`.
'use strict';

const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const { test } = require('node:test');

const { launchChromium } = require('./chromium');
const { WAIT_MS } = require('./client');

const VIEWPORT = { width: 1366, height: 768 };
/** Narrower than the wide tables, which then scroll. */
const NARROW_VIEWPORT = { width: 900, height: 768 };
const PHONE_VIEWPORT = { width: 390, height: 800 };
const MIN_BODY_CHARACTERS = 80;

const LISTS_WITH_BODIES = ['/messages?topic=orders', '/messages?topic=%25DLQ%25billing', '/group?name=billing', '/timers?topic=orders', '/transactions'];
const OTHER_PAGES = ['/', '/topics', '/topic?name=orders', '/groups', '/clients', '/dead-letters', '/lite-topics?topic=chat', '/users',
  '/message?topic=orders&queue=0&offset=0', '/message?topic=%25DLQ%25billing&queue=0&offset=0', '/actions/send', '/actions/topic'];

const password = readFileSync(`${process.env.SECURITY_DIR}/admin.yml`, 'utf8').match(/^secretKey: (.*)$/m)[1];

/**
 * Runs in Chromium.
 * @returns {string[]} the labels of the buttons that are not fully visible without scrolling sideways
 */
function clippedButtons() {
  const isClipped = button => {
    const frame = (button.closest('.scroll') ?? document.documentElement).getBoundingClientRect();
    const box = button.getBoundingClientRect();
    return box.left < frame.left || box.right > Math.min(frame.right, innerWidth) || button.scrollWidth > button.clientWidth;
  };
  return [...document.querySelectorAll('button, .button')].filter(isClipped).map(button => button.textContent);
}

/**
 * Runs in Chromium.
 * @param {HTMLElement} element has only text
 * @returns {number} how many of its characters are visible
 */
function visibleCharacters(element) {
  const text = element.firstChild;
  const frames = [element, element.closest('td'), element.closest('.scroll')].map(frame => frame.getBoundingClientRect());
  const isVisible = index => {
    const range = new Range();
    range.setStart(text, index);
    range.setEnd(text, index + 1);
    const box = range.getBoundingClientRect();
    return frames.every(frame => box.right <= frame.right && box.top + box.height / 2 < frame.bottom);
  };
  return [...Array(text.length).keys()].filter(isVisible).length;
}

/**
 * Runs in Chromium.
 * @returns {string[]} the texts of the cells that a later one covers, and of the ids that are cut off
 */
function hiddenCells() {
  const isCovered = cell => {
    const last = cell.parentElement.lastElementChild;
    return cell !== last && last.getBoundingClientRect().left < cell.getBoundingClientRect().right - 1;
  };
  const isCutOff = cell => cell.matches('.id') && cell.scrollWidth > cell.clientWidth;
  return [...document.querySelectorAll('td')].filter(cell => isCovered(cell) || isCutOff(cell)).map(cell => cell.textContent);
}

test('no button is clipped, and lists show much of a body', async context => {
  const browser = await launchChromium();
  context.after(() => browser.close());
  const page = await browser.newPage({ locale: 'en-US', timezoneId: 'UTC', viewport: VIEWPORT });
  page.setDefaultTimeout(WAIT_MS);
  const open = async path => assert.equal((await page.goto(new URL(path, process.env.CONSOLE).href)).status(), 200, path);

  await open('/login');
  await page.locator('[name=user]').fill('admin');
  await page.locator('[name=password]').fill(password);
  await page.locator('main button').click();
  await page.locator('nav').waitFor();

  for (const path of LISTS_WITH_BODIES) {
    await open(path);
    const visible = await page.locator('td code', { hasText: '"order"' }).first().evaluate(visibleCharacters);
    assert.ok(visible >= MIN_BODY_CHARACTERS, `${path} shows ${visible} characters`);
  }

  for (const path of [...LISTS_WITH_BODIES, ...OTHER_PAGES]) {
    await open(path);
    for (const viewport of [NARROW_VIEWPORT, VIEWPORT]) {
      await page.setViewportSize(viewport);
      assert.deepEqual(await page.evaluate(clippedButtons), [], `${path} at ${viewport.width} px`);
    }

    await page.setViewportSize(PHONE_VIEWPORT);
    assert.deepEqual(await page.evaluate(hiddenCells), [], `${path} on a phone`);
  }
});
