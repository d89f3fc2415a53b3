// Signs in by device code at provider.mjs: on the page, and with `agent login`. AGENT is the program, and ISSUER the provider.
import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { browser, open, pageErrors } from './browser.mjs';

const { AGENT, ISSUER, SCREENSHOTS } = process.env;
const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
const press = (page, name) => page.getByRole('button', { name }).click();

/** Opens the provider's page, and approves the code as a user. Without a user it denies it. */
async function answer(url, code, user) {
  const page = await browser.newPage();
  page.setDefaultTimeout(Number(process.env.TIMEOUT ?? 30_000));
  await page.goto(url);
  await page.getByText(code).waitFor();
  await press(page, user ? 'Continue' : 'Abort');
  if (!user) return;
  await page.locator('[name=login]').fill(user);
  await page.locator('[name=password]').fill('any');
  await press(page, 'Sign-in');
  await press(page, 'Continue');
  await page.getByText('Sign-in Success').waitFor();
}

async function answerPage(page, user) {
  await press(page, 'Continue with company');
  const link = page.getByRole('link', { name: 'Open company' });
  await link.waitFor();
  if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/sign-in-code.png` });
  await page.evaluate(axe);
  assert.deepEqual((await page.evaluate(() => window.axe.run(document))).violations.map((v) => v.id), []);
  await answer(await link.getAttribute('href'), await page.locator('form [aria-live] code').textContent(), user);
}

const page = await open('/ui/pipelines?namespace=lab');
await answerPage(page, '');
await page.getByRole('alert').getByText('the sign-in was denied').waitFor();
await answerPage(page, '<b>eve');
await page.getByRole('alert').getByText('no rule grants a policy to "company:<b>eve@example.com"').waitFor();
await answerPage(page, 'ada');
await page.getByRole('button', { name: 'Sign out' }).waitFor();
assert.match(page.url(), /\/ui\/pipelines\?namespace=lab$/);

await fetch(ISSUER + '/rotate', { method: 'POST' });
const login = spawn(AGENT, ['login'], { stdio: ['ignore', 'inherit', 'pipe'] }), exit = once(login, 'exit');
const prompt = String((await once(login.stderr, 'data'))[0]);
login.stderr.pipe(process.stderr);
const [, url, code] = /^open (\S+)\nand confirm the code (\S+)\n$/.exec(prompt) ?? assert.fail(prompt);
await answer(url, code, 'ada');
assert.deepEqual(await exit, [0, null]);

for (const flags of [[], ['-token', await page.evaluate(() => sessionStorage.getItem('sheaf-token'))]]) {
  const { token } = JSON.parse(execFileSync(AGENT, ['acl', 'token', 'self', '-json', ...flags]));
  assert.deepEqual([token.name, token.policies], ['company:ada@example.com', ['lab']]);
}
assert.deepEqual(pageErrors, []);
await browser.close();
