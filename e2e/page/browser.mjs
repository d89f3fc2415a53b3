// Opens the web page in Chromium, or with FIREFOX set in Firefox. PAGE is an agent's address, TOKEN a token, and TIMEOUT the longest wait in ms.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { chromium, errors, firefox } from 'playwright-core';

export const { PAGE, TOKEN, FIREFOX } = process.env;
// After an error Chromium is killed, and leaves its temporary files.
const TMPDIR = mkdtempSync(`${tmpdir()}/page-`);
export const downloadsPath = mkdtempSync(TMPDIR + '/downloads-');
const find = (program) => execFileSync('sh', ['-c', 'command -v ' + program], { encoding: 'utf8' }).trim();
export const browser = await (FIREFOX
  ? firefox.launch({ channel: 'moz-firefox', executablePath: find('firefox-esr'), downloadsPath, env: { ...process.env, TMPDIR, HOME: TMPDIR }, firefoxUserPrefs: { 'dom.events.testing.asyncClipboard': true, 'browser.download.alwaysOpenPanel': false, 'browser.download.panel.shown': true } })
  : chromium.launch({ env: { ...process.env, TMPDIR }, executablePath: process.env.CHROMIUM ?? find('chromium') }));
process.on('exit', () => rmSync(TMPDIR, { recursive: true, force: true, maxRetries: 5 }));
// jobtest.Browse tells a wait that has timed out from a wrong result by the exit code.
process.on('uncaughtException', (problem) => {
  console.log(problem.stack);
  process.exit(problem instanceof errors.TimeoutError ? 2 : 1);
});

/** Errors of scripts, violations of the security policy, and requests to other hosts. */
export const pageErrors = [];

/** Creates a browser profile with an empty cache, signed in with a token. */
export async function profile({ token = TOKEN, width = 1200, height = 800, dark = false } = {}) {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width, height }, colorScheme: dark ? 'dark' : 'light', permissions: FIREFOX ? [] : ['clipboard-read', 'clipboard-write'] });
  await context.addInitScript((t) => {
    if (!t || !location.href.startsWith('http') || sessionStorage.getItem('seen')) return;
    sessionStorage.setItem('sheaf-token', t);
    sessionStorage.setItem('seen', '1');
  }, token);
  context.setDefaultTimeout(Number(process.env.TIMEOUT ?? 30_000));
  context.on('weberror', (e) => pageErrors.push(e.error().stack));
  context.on('console', (m) => { if (m.type() === 'error' && !m.text().startsWith('Failed to load resource')) pageErrors.push(m.text()); });
  context.on('response', (r) => { if (r.status() === 500) pageErrors.push(`status 500 of ${r.url()}`); });
  context.on('request', (r) => { if (!r.url().replace(/^blob:/, '').startsWith(PAGE + '/')) pageErrors.push(`a request to ${r.url()}`); });
  return context;
}

/** Opens the page in a profile of its own. */
export async function open(path, how) {
  const page = await (await profile(how)).newPage();
  await page.goto(PAGE + path);
  return page;
}
