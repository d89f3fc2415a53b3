// Finds the failed and missing days of the daily example, and why its join is blocked. TestDailyPipeline has set that up.
import assert from 'node:assert/strict';
import { PAGE, browser, open, pageErrors } from './browser.mjs';

const { SCREENSHOTS } = process.env;
const page = await open('/ui/standing/total');
const region = (name) => page.getByRole('region', { name, exact: true });
async function picture(name) { if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true }); }

const cell = (name) => region('Slices').getByRole('cell', { name, exact: true });
await region('Slices').getByText('6 slices, 3 not done').waitFor();
const states = await cell(/^total day=2026-12/).evaluateAll((cells) => cells.map((c) => c.getAttribute('aria-label')));
assert.deepEqual(states, ['06 failed', '05 missing', '04 done', '03 done', '02 failed', '01 done'].map((s) => 'total day=2026-12-' + s));
await cell('products day=2026-12-02 done').waitFor();
assert.match(await page.getByRole('group', { name: 'Command' }).textContent(), /^awk -F,/, "the script is the user's own");
await picture('days');

await cell('total day=2026-12-02 failed').getByRole('button').click();
await page.getByRole('link', { name: 'Show its run' }).click();
await page.getByText('invalid amount: tea,many').first().waitFor();
await region('Run').getByRole('link', { name: /^load-/ }).click();
await page.getByRole('heading', { name: /^load-/ }).waitFor();
await page.locator('.state').getByText('day=2026-12-02').waitFor();

await page.goto(PAGE + '/ui/standing/shares');
await page.getByText(/^Blocked: .*job "total" has failed/).waitFor();
for (const state of ['02 blocked', '04 done', '05 missing', '06 blocked']) await cell('shares day=2026-12-' + state).waitFor();
for (const state of ['11-30 done', '12-01 unscheduled', '12-06 unscheduled']) await cell('catalog day=2026-' + state).waitFor(); // it runs on Mondays
await picture('blocked');

await page.goto(PAGE + '/ui/pipelines');
await page.locator('.card.blocked').getByText('job "total" has failed').waitFor();
await picture('blocked-pipeline');

assert.deepEqual(pageErrors, []);
await browser.close();
