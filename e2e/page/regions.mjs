// Uses another region through the page. PAGE is an agent of the region us, and eu has the run page-eu, which is held.
import assert from 'node:assert/strict';
import { PAGE, open } from './browser.mjs';
import { button, dialog, link, runSteps, waitForText } from './steps.mjs';

await runSteps({
  async 'the selector leads to the runs, actions and logs of another region, and back'() {
    const page = await open('/ui/?search=page-eu'), selector = page.getByRole('combobox', { name: 'region' });
    await selector.waitFor();
    assert.equal(await link(page, 'page-eu').count(), 0);
    await selector.selectOption('eu');
    await link(page, 'page-eu').click();
    await button(page, 'Resume…').click();
    await button(dialog(page), 'Copy as command').click();
    await waitForText(page, /Copied: agent job release -region eu page-eu/);
    await button(dialog(page), 'Resume').click();
    await waitForText(page, '1 of 1');
    await page.reload();
    await button(page, 'Logs').click();
    await waitForText(dialog(page), 'hello from eu');
    await page.keyboard.press('Escape');
    await selector.selectOption('');
    await page.waitForURL(PAGE + '/ui/');
  },
});
