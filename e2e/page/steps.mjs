// What the tests of the page share. AGENT is the program, and SERVER the agent for commands, if that is not PAGE.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { PAGE, TOKEN, browser, pageErrors } from './browser.mjs';

const { AGENT, SERVER = PAGE, STEPS = '' } = process.env;

/** Runs a line in a shell that has the command agent. */
export function shell(line) {
  return execFileSync('sh', ['-c', `agent() { "$0" "$@"; }; ${line}`, AGENT], { encoding: 'utf8', stdio: 'pipe', env: { ...process.env, SHEAF_ADDR: SERVER, SHEAF_TOKEN: TOKEN } });
}

export const waitForText = (within, text) => within.getByText(text).first().waitFor();
export const button = (within, name) => within.getByRole('button', { name, exact: true });
export const link = (within, name) => within.getByRole('link', { name, exact: true }).first();
export const dialog = (page) => page.getByRole('dialog').last();
export const row = (page, text) => page.getByRole('row').filter({ hasText: text }).first();

/** Runs the steps whose names match STEPS, each in new profiles, until one fails: later ones build on it. */
export async function runSteps(steps) {
  for (const [name, step] of Object.entries(steps).filter(([title]) => new RegExp(STEPS).test(title))) {
    const began = Date.now();
    try {
      await step();
      assert.deepEqual(pageErrors, [], 'no script errors or foreign requests');
      console.log(`ok   ${name} (${Date.now() - began} ms)`);
    } catch (problem) {
      const shown = await browser.contexts().at(-1)?.pages()[0]?.locator('body').innerText() ?? '';
      console.log(`FAIL ${name}\n${pageErrors.join('\n')}\nThe page ends with: ${shown.replace(/\s+/g, ' ').slice(-700)}`);
      throw problem;
    }
    for (const context of browser.contexts()) await context.close();
  }
  await browser.close();
  process.exit(0);
}
