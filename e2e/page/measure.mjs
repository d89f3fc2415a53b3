// Measures the web page for e2e/cmd/bench. RUN is a large run.
//
//   node measure.mjs paint RUN PARTITIONS RUNS   prints times and memory as JSON, and checks the totals
//   node measure.mjs watch RUN                   opens ten pages, prints "ready", and keeps them open until stdin ends
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { PAGE, browser, profile, pageErrors } from './browser.mjs';

const [mode, run, partitions, runs] = process.argv.slice(2);
const at = `/ui/run/${run}`, grid = 'canvas[aria-label*=" by "]', rows = 'tr[data-key]';

/** Pages, each with an element that appears with its data. */
const pages = [
  ['/ui/', rows], ['/ui/?only=failed', '.tile'], ['/ui/?search=partitions.total+>+1', rows], [at, '.facts'], [at + '/partitions', grid],
  [at + '/partitions?by=duration', grid], [at + '/partitions?by=node&state=failed', grid], [at + '/timeline', '.lane svg'], ['/ui/cluster', rows], ['/ui/pipelines', '.tools .quiet'],
];

/** Opens a page. Returns the milliseconds from the navigation, and from the grid's data, until a frame has shown an element. */
async function load(context, path, selector) {
  const page = await context.newPage();
  await page.addInitScript((wanted) => {
    const report = () => console.debug('painted', performance.now());
    const look = () => document.querySelector(wanted) ? setTimeout(report) : requestAnimationFrame(look);
    requestAnimationFrame(look);
  }, selector);
  const failed = [];
  page.on('requestfailed', (r) => failed.push(`${r.url()}: ${r.failure().errorText}`));
  const [painted] = await Promise.all([
    page.waitForEvent('console', (m) => m.text().startsWith('painted ')),
    page.goto(PAGE + path, { waitUntil: 'commit' }),
  ]).catch((cause) => { throw new Error(`${path} does not show ${selector}. Failed requests: ${failed.join(', ') || 'none'}`, { cause }); });
  const paint = Number(painted.text().split(' ')[1]);
  const data = await page.evaluate(() => performance.getEntriesByType('resource').find((r) => r.name.includes('/grid?'))?.responseEnd);
  return { page, paint, grid: data ? paint - data : 0 };
}

/** Returns the proportional set size of the largest process that renders a page, in MB. */
async function memory() {
  const { processInfo } = await (await browser.newBrowserCDPSession()).send('SystemInfo.getProcessInfo');
  const sizes = await Promise.all(processInfo.filter((p) => p.type === 'renderer').map((p) => readFile(`/proc/${p.id}/smaps_rollup`, 'utf8').catch(() => '')));
  return Math.max(...sizes.map((text) => Number(/^Pss: +(\d+)/m.exec(text)?.[1] ?? 0) / 1024));
}

if (mode === 'watch') {
  const context = await profile(); // the pages share the browser's six connections
  for (const [path, selector] of pages) await load(context, path, selector);
  console.log('ready');
  await once(process.stdin.resume(), 'end');
  for (const page of context.pages()) assert.deepEqual([await page.evaluate(() => document.hidden), await page.getByRole('alert').allTextContents()], [false, []]);
  console.log(JSON.stringify([{ path: 'ten open pages', memory: await memory() }]));
} else {
  const figures = [], written = (n) => Number(n).toLocaleString('en-US');
  for (const [i, [path, selector]] of pages.entries()) {
    const tries = [];
    for (let k = 0; k < Number(process.env.TRIES ?? 1); k++) {
      const { page, ...times } = await load(await profile(), path, selector);
      if (path === '/ui/') await page.getByText(`${written(runs)} runs`, { exact: true }).waitFor();
      if (selector === grid) await page.getByLabel(new RegExp(`^${written(partitions)} partitions by`)).waitFor();
      tries.push({ ...times, memory: await memory() });
      if (process.env.SHEAF_LOOKS) await page.screenshot({ path: `${process.env.SHEAF_LOOKS}/large-${i}.png` });
      await page.context().close();
    }
    const median = (name) => tries.map((t) => t[name]).sort((a, b) => a - b)[tries.length >> 1];
    figures.push({ path, paint: median('paint'), first: tries[0].paint, grid: median('grid'), memory: median('memory') });
  }
  console.log(JSON.stringify(figures));
}
assert.deepEqual(pageErrors, []);
await browser.close();
