// Finds the failed day of the daily example, and why its join is blocked. e2e/daily_test.go has set that up.
import assert from 'node:assert/strict';
import { PAGE, browser, open, pageErrors } from './browser.mjs';

const { SCREENSHOTS } = process.env;
const page = await open('/ui/standing/total');
const region = (name) => page.getByRole('region', { name, exact: true });
async function picture(name) { if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}.png`, fullPage: true }); }

const days = region('Newest run of each value');
await days.getByText('5 values, 2 failed').waitFor();
const failed = days.getByRole('link').filter({ hasText: 'failed' });
assert.deepEqual(await failed.allTextContents(), ['✕ day=2026-12-05 failed', '✕ day=2026-12-02 failed']);
assert.match(await page.getByRole('group', { name: 'Command' }).textContent(), /^awk -F,/, "the script is the user's own");
await picture('days');

await failed.last().click();
await page.getByText('invalid amount: tea,many').first().waitFor();
await region('Run').getByRole('link', { name: /^load-/ }).click();
await page.getByRole('heading', { name: /^load-/ }).waitFor();
await page.locator('.state').getByText('day=2026-12-02').waitFor();

await page.goto(PAGE + '/ui/standing/shares');
await page.getByText('Blocked: job "total" has failed for day=2026-12-05').waitFor();
await region('Skipped starts').getByText('no matching result for day=2026-12-02').waitFor();
await picture('blocked');

await page.goto(PAGE + '/ui/pipelines');
await page.locator('.card.blocked').getByText('job "total" has failed').waitFor();
await picture('blocked-pipeline');

assert.deepEqual(pageErrors, []);
await browser.close();
