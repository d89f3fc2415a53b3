// Searches the manual's site at PAGE, and follows a result.
import assert from 'node:assert/strict';
import { browser, open, pageErrors } from './browser.mjs';

const page = await open('/index.html', { token: '' });
await page.locator('.md-search-result__meta', { hasText: 'Type to start searching' }).waitFor({ state: 'attached' });
await page.getByRole('textbox', { name: 'Search' }).pressSequentially('backfill');
await page.locator('a.md-search-result__link[href*="standing-"]').first().click();
await page.waitForURL(/standing-/);
assert.match(await page.locator('article').last().innerText(), /backfill/i);
assert.deepEqual(pageErrors, []);
await browser.close();
