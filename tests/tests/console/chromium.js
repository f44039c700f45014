// Starts the Chromium that is in PATH.
'use strict';

const assert = require('node:assert/strict');
const { existsSync } = require('node:fs');
const { chromium } = require('playwright-core');

function launchChromium() {
  const executablePath = process.env.PATH.split(':').map(directory => `${directory}/chromium`).find(existsSync);
  assert.ok(executablePath, 'chromium is not in PATH');

  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] });
}

module.exports = { launchChromium };
