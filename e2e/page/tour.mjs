// Uses the web page as users do: by keyboard, by mouse, on a phone, in dark mode, and read-only. page_test.go creates
// the runs. AGENT is the program, READER and MEMBER tokens, and FIXED a file that makes the failing jobs work. The manual's
// pictures go to the directory PICTURES, and one of each view to SCREENSHOTS.
import assert from 'node:assert/strict';
import { readFile, readdir, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { FIREFOX, PAGE, TOKEN, downloadsPath, open, profile } from './browser.mjs';
import { button, dialog, link, row, runSteps, shell, waitForText } from './steps.mjs';

const { READER, MEMBER, FIXED, PICTURES, SCREENSHOTS } = process.env;
const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

async function picture(page, directory, name) { if (directory) await page.screenshot({ path: `${directory}/${name}.png` }); }

/** Presses Tab until an element has the focus. */
async function tabTo(target) {
  if (FIREFOX) await target.focus(); // after the last element, its keys would go to the browser's own controls
  for (let i = 0; !await target.evaluate((e) => e === document.activeElement); i++) {
    assert.ok(i < 150, `the keyboard reaches ${target}`);
    await target.page().keyboard.press('Tab');
  }
}

/** Uses a button or link by keyboard. */
async function press(target) {
  await tabTo(target);
  await target.page().keyboard.press('Enter');
}

/** Returns the command that a dialog offers, after the program has accepted its flags. */
async function offeredCommand(page) {
  await page.evaluate(() => navigator.clipboard.writeText(''));
  await press(button(dialog(page), 'Copy as command'));
  let line = '';
  for (let i = 0; !line; i++) {
    assert.ok(i < 10_000, 'the command reaches the clipboard');
    line = await page.evaluate(() => navigator.clipboard.readText());
  }
  shell(line + (line.startsWith('curl') ? ' --help' : ' -help'));
  return line;
}

/** Confirms the action of a dialog by keyboard. It must have named the things that it touches, and its command. */
async function confirm(page, touches, command, verb) {
  await waitForText(dialog(page), touches);
  assert.match(await offeredCommand(page), command);
  await press(button(dialog(page), verb));
  await button(page, verb).waitFor({ state: 'detached' });
}

async function downloaded(page, trigger = button(dialog(page), 'Download')) {
  if (!FIREFOX) {
    const [saved] = await Promise.all([page.waitForEvent('download'), press(trigger)]);
    return readFile(await saved.path(), 'utf8');
  }
  await press(trigger); // it sends no event, and fills an empty file at once when it has all of it
  for (let i = 0; i < 300; i++) {
    await page.waitForTimeout(100);
    const [name, ...parts] = await readdir(downloadsPath), path = `${downloadsPath}/${name}`;
    const text = name && !parts.length && await readFile(path, 'utf8');
    if (text) return rm(path).then(() => text);
  }
  return assert.fail('the file is saved');
}

/** Each view and panel, with a text that it has once it is complete. */
const views = {
  jobs: ['/ui/', '4 standing jobs', 'tables-1'],
  run: ['/ui/run/thumbnails', 'Retry it…', 'three times the median', 'iB, measured'],
  partitions: ['/ui/run/thumbnails/partitions?by=bytes', '120 partitions', 'under 1.0 KiB'],
  story: ['/ui/run/thumbnails/partitions?partition=3', '1 input', 'ended attempt'],
  log: ['/ui/run/thumbnails?log=3&stream=stderr', /^1 line$/],
  timeline: ['/ui/run/thumbnails/timeline', 'Stragglers'],
  results: ['/ui/run/tables/results?folder=files', '7 files'],
  sweep: ['/ui/run/train-1/results', '4 rows'],
  preview: ['/ui/run/tables/results?folder=all&file=all.csv', 'Made by 5 partitions', 'square'],
  pipelines: ['/ui/pipelines', '2 pipelines'],
  cluster: ['/ui/cluster', '1 node', 'may fail', '0 of at most 5'],
  standing: ['/ui/standing/backup', 'at 02:30 on day 29 of February', '1 run, 1 failed'],
  node: ['/ui/node/client-1', 'Reserved memory'],
  usage: ['/ui/usage?namespace=*', 'The last 30 days', '0 of 64'],
  new: ['/ui/new', 'Check and plan'],
  'sign-in': ['/ui/sign-in', 'It stays in this tab'],
};

async function visit(page, [path, ...texts]) {
  await page.goto(PAGE + path);
  for (const text of texts) await waitForText(page, text);
}

const steps = {
  async 'every view is accessible, in the light, in the dark and on a phone'() {
    const found = [], page = await (await profile()).newPage();
    await page.addInitScript(axe);
    for (const [name, view] of Object.entries(views)) {
      await visit(page, view);
      for (const [kind, colorScheme, width] of [['dark', 'dark', 1200], ['phone', 'light', 390], ['light', 'light', 1200]]) {
        await page.emulateMedia({ colorScheme });
        await page.setViewportSize({ width, height: 800 });
        const runOnly = kind === 'dark' ? ['color-contrast', 'link-in-text-block'] : undefined; // only the colours differ
        const { violations } = await page.evaluate((options) => window.axe.run(document, options), { resultTypes: ['violations'], runOnly });
        found.push(...violations.map((v) => `${name}, ${kind}: ${v.id}: ${v.nodes[0].html}`), ...await page.getByRole('alert').allTextContents());
        if (await page.evaluate(() => document.documentElement.scrollWidth > window.innerWidth)) found.push(`${name}, ${kind}: wider than the window`);
        await picture(page, SCREENSHOTS, `${name}-${kind}`);
      }
    }
    assert.deepEqual(found, []);
  },

  async 'durations and sizes are written as the command line writes them, and schedules in words'() {
    const { durations, sizes } = JSON.parse(await readFile(new URL('../../command/term/output/testdata/formats.json', import.meta.url), 'utf8'));
    const schedules = {
      '@daily': 'at 00:00 every day', '30 2 * * mon-fri': 'at 02:30 on Monday to Friday', '*/15 8-17 * * *': 'every 15 minutes from 08:00 to 17:59',
      '5 */6 * * *': 'every 6 hours at minute 5', '0 6,18 L * *': 'at 06:00 and 18:00 on the last day of each month', '0 0 * jan 6,7': 'at 00:00 on Saturday and Sunday in January',
      '0 0 1 * 1': 'at 00:00 on day 1 of each month, and on Monday', '*/7 * * * *': '*/7 * * * *', '0 0 */2 * 1': '0 0 */2 * 1',
    };
    const page = await open('/ui/sign-in');
    for (const [module, name, want] of [['format', 'duration', durations], ['format', 'size', sizes], ['cron', 'cronWords', schedules]]) {
      assert.deepEqual(await page.evaluate(async ([m, f, keys]) => {
        const format = (await import(`/ui/${m}.js`))[f];
        return Object.fromEntries(keys.map((key) => [key, format(m === 'cron' ? key : Number(key))]));
      }, [module, name, Object.keys(want)]), want);
    }
  },

  async 'what failed, why it is slow and what it cost are within two clicks of Jobs'() {
    const page = await open('/ui/'), part = (name) => page.getByRole('region', { name, exact: true });
    await waitForText(part('Runs').getByRole('row').nth(1), 'thumbnails-1'); // before the newer run that succeeded
    await link(page, 'thumbnails-1').click();
    await page.getByRole('heading', { name: 'OSError: IMG_0040.heic is truncated' }).waitFor();
    await link(page.getByRole('article').first(), '/photos/IMG_0042.heic').waitFor();
    assert.ok(await page.getByRole('article').first().locator('pre').evaluate((e) => e.scrollTop > 0 && e.scrollTop + e.clientHeight >= e.scrollHeight - 1), 'stderr shows its end');
    await waitForText(part('Speed'), /^\/photos\/IMG_0007\.heic: [\d.]+s on client-1/);
    for (const text of [/CPU time[\d.]+m?s/, /^Core-hours(<0\.01|0\.0?[1-9]\d*)$/, /iB, measured/, /\d\.\d cores per task, measured/, '120 ended attempts']) await waitForText(part('Cost'), text);
    for (const text of ['job://photos', 'CPU as measured · memory as measured']) await waitForText(part('Job'), text);
    await button(page, 'Show the jobspec').click();
    await waitForText(part('Job'), 'job "thumbnails" {');
    await link(page, 'Usage').click();
    await waitForText(part('By namespace').getByRole('row').filter({ hasText: 'default' }), /^[\d.]+m?s$/);
    assert.doesNotMatch(await page.locator('main').innerText(), /lab/);
    await page.getByRole('combobox', { name: 'namespace' }).selectOption('lab');
    await waitForText(part('In use now, and quotas').getByRole('row').filter({ hasText: 'lab' }), '0 of 64');
    await waitForText(part('By namespace'), 'Nothing ran');
  },

  async 'a token that is no longer known leads to the sign-in'() {
    const page = await open('/ui/run/train-1', { token: 'gone' });
    await page.getByRole('link', { name: 'Sign in again' }).waitFor();
    assert.doesNotMatch(await page.getByRole('alert').innerText(), /agent login/);
  },

  async 'a sweep is sorted by a metric'() {
    const page = await open('/ui/run/train-1/results'), column = () => page.locator('.sheet td:first-child').allTextContents();
    await press(button(page, 'score'));
    assert.deepEqual(await column(), ['3', '1', '2', '4']); // -1, 9, 10, NaN
    await press(button(page, 'score'));
    await page.reload();
    await waitForText(page, '4 rows');
    assert.deepEqual(await column(), ['2', '1', '3', '4']);
  },

  // Real durations vary, so the agent's response is rewritten.
  async 'the throughput of a small run is above the ends of its attempts'() {
    const page = await (await profile()).newPage();
    const tries = [40, 50, 60, 990].map((ms, partition) => ({ partition, start_ms: 0, duration_ms: ms }));
    const json = {
      start: new Date(0), end: new Date(990), throughput: [3, 1], throughput_ms: 496, lanes: [{ node: 'a', ended: 4, tries }],
    };
    await page.route(/\/v1\/job\/.*\/timeline/, (route) => route.fulfill({ json }));
    await visit(page, ['/ui/run/train-1/timeline', 'Throughput']);
    const boxes = (selector) => page.locator(selector).evaluateAll((all) => all.map((e) => e.getBoundingClientRect().toJSON()));
    const bars = await boxes('.columns i'), ends = (await boxes('.try')).map((box) => Math.floor(box.right) - 2); // without the outline
    assert.deepEqual(ends.map((x) => bars.findIndex((bar) => bar.left <= x && x <= bar.right)), [0, 0, 0, 1]);
  },

  // TestRunDescribesItselfToPage checks the meta that this step adds to a job.
  async 'a run of agent run shows the command of its user, and can be retried if it was detached'() {
    for (const detached of [false, true]) {
      const page = await (await profile()).newPage();
      await page.route(/\/v1\/job\/thumbnails-1(\?|$)/, async (route) => {
        const json = await (await route.fetch()).json();
        const title = 'convert {} | wc';
        json.job.meta = { agent_run: JSON.stringify({ command: ['sh', '-c', title], title, cluster: true, detached }) };
        await route.fulfill({ json });
      });
      await visit(page, ['/ui/run/thumbnails-1', "sh -c 'convert {} | wc'"]);
      assert.equal(await page.locator('#retry').isEnabled(), detached);
      assert.equal(await page.locator('h1').textContent(), 'convert {} | wc thumbnails-1');
      assert.equal(await page.title(), 'convert {} | wc · Sheaf');
      await page.unrouteAll({ behavior: 'ignoreErrors' });
    }
  },

  // Agents reject such names for jobs and nodes, so their responses are rewritten.
  async 'names with markup, quotes and control characters stay text'() {
    const page = await (await profile()).newPage();
    const odd = JSON.stringify('<img src=x>"\'&amp;\x1b\u202e').slice(1, -1), shown = '<img src=x>"\'&amp;\\x1b\\u202e';
    await page.route(/\/v1\/(nodes?|standing|partition|operator|job\/.*\/(timeline|provenance|explain))\b/, async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.text()).replace(/"(client-1|server-1|backup)"/g, `"$1${odd}"`) });
    });
    for (const name of ['jobs', 'partitions', 'story', 'timeline', 'preview', 'pipelines', 'cluster', 'node']) {
      await visit(page, [...views[name], shown]);
      assert.equal(await page.locator('img[src=x]').count(), 0, name);
    }
    await page.unrouteAll({ behavior: 'ignoreErrors' });
    await visit(page, ['/ui/run/' + encodeURIComponent('<b>x'), 'no run or job is called "<b>x"']);
  },

  // This cluster has no node without drivers, so the agent's response is rewritten.
  async 'an empty list may be null'() {
    const page = await (await profile()).newPage();
    await page.route(/\/v1\/nodes?\b/, async (route) => {
      const response = await route.fetch();
      await route.fulfill({ response, body: (await response.text()).replace(/"drivers":\[.*?\}\]/g, '"drivers":null') });
    });
    for (const name of ['cluster', 'node']) {
      await visit(page, views[name]);
      assert.deepEqual(await page.getByRole('alert').allTextContents(), []);
    }
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  // This cluster is in no federation, so the regions are added to the agent's response.
  async 'a run shows its regions'() {
    const page = await (await profile()).newPage();
    await page.route(/\/summary/, async (route) => {
      const response = await route.fetch(), run = await response.json(), { partitions } = run;
      await route.fulfill({ response, json: { ...run, regions: [{ name: 'eu', home: true, partitions }, { name: 'us', silent_since: run.ended, partitions }] } });
    });
    await visit(page, ['/ui/run/tables', '✓ eu', '✕ us', 'last heard from']);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },

  async 'a link leads through the sign-in to its view'() {
    const page = await open('/ui/run/thumbnails/timeline', { token: '' });
    await page.getByLabel('Token').fill('wrong');
    await page.keyboard.press('Enter');
    assert.doesNotMatch(await page.getByRole('alert').innerText(), /SHEAF_TOKEN/);
    await page.getByLabel('Token').fill(TOKEN);
    await page.keyboard.press('Enter');
    await waitForText(page, 'Stragglers');
    await picture(page, PICTURES, 'timeline');
    await press(link(page, '/photos/IMG_0007.heic'));
    await waitForText(dialog(page), 'IMG_0007');
    await page.goBack();
    await waitForText(page, 'Stragglers');
    await press(button(page, 'Sign out'));
    await page.getByLabel('Token').waitFor();
    assert.equal(await page.evaluate(() => sessionStorage.getItem('sheaf-token')), null);
  },

  async 'a token starts in its own namespace'() {
    const page = await open('/ui/sign-in', { token: '' });
    await page.getByLabel('Token').fill(MEMBER);
    await page.keyboard.press('Enter');
    await waitForText(page, 'No runs yet');
    assert.equal(page.url(), PAGE + '/ui/?namespace=lab');
    await press(button(page, 'Sign out'));
    await page.getByLabel('Token').fill(READER); // of another team
    await page.keyboard.press('Enter');
    await link(page, 'tables-1').waitFor();
  },

  async 'a token for reading sees that it may not act'() {
    const page = await open('/ui/cluster', { token: READER });
    await waitForText(page, 'your token lacks the capability read-nodes');
    for (const [view, name] of [[views.new, 'Run…'], [views.run, 'Retry failed…'], [views.jobs, 'Start…']]) {
      await visit(page, view);
      assert.ok(await button(page, name).first().isDisabled(), name);
      assert.match(await button(page, name).first().getAttribute('title'), /submit-jobs/);
    }
  },

  async 'the grid tells the story of a partition, with its log'() {
    const page = await open('/ui/run/thumbnails/partitions');
    await tabTo(page.getByLabel(/^120 partitions/));
    for (let i = 0; i < 4; i++) await page.keyboard.press('ArrowRight');
    await waitForText(page, 'Partition 3 failed');
    await page.keyboard.press('Enter');
    for (const text of ['cannot decode', '/photos/IMG_0003.heic']) await waitForText(dialog(page), text);
    assert.doesNotMatch(await dialog(page).innerText(), /attempt 1 e/, 'only the list has the attempt');
    await picture(page, PICTURES, 'partition');
    assert.equal(await offeredCommand(page), 'agent job explain thumbnails-1/3');
    await press(button(dialog(page), 'Log'));
    await waitForText(dialog(page), /^1 line$/);
    assert.equal(await downloaded(page), 'cannot decode <i>IMG_0003.heic</i>\n');
    assert.match(shell(await offeredCommand(page)), /cannot decode <i>IMG_0003/);
    await press(button(dialog(page), 'Next failed'));
    await waitForText(dialog(page), 'IMG_0040.heic is truncated');
    await page.reload();
    await waitForText(dialog(page), 'IMG_0040.heic is truncated');
  },

  async 'stated resources are compared with their use'() {
    const page = await open('/ui/run/train-1');
    for (const text of [/iB of 256 MiB requested/, /\d\.\d cores per task, 1 reserved/, '1 core · 256 MiB']) await waitForText(page, text);
  },

  async 'a failed partition is understood and retried within five clicks of a cold start'() {
    const page = await open('/');
    for (const text of views.jobs.slice(1)) await waitForText(page, text);
    await picture(page, PICTURES, 'jobs');
    await link(page, 'thumbnails-1').click(); // 1
    await waitForText(page.getByRole('article'), 'cannot decode <i>IMG_0003.heic</i>');
    await waitForText(page, 'iB, measured');
    await picture(page, PICTURES, 'failure');
    await writeFile(FIXED, '');
    await button(page, 'Retry it…').click(); // 2
    await waitForText(dialog(page), '1 partition of thumbnails-1');
    await button(page, 'Retry').click(); // 3
    await waitForText(page, '117 of 120');
  },

  async 'partitions are brushed and retried, and the grid follows'() {
    const page = await open('/ui/run/thumbnails/partitions');
    const grid = page.getByLabel(/^120 partitions/), box = await grid.boundingBox();
    await page.mouse.move(box.x + 30, box.y + 5);
    await page.mouse.down();
    await page.mouse.move(box.x + 105, box.y + 5);
    await page.mouse.up();
    await page.waitForURL(/select=1-4$/);
    await waitForText(page, /^4 partitions$/);
    await page.keyboard.press('Home');
    for (let i = 0; i < 40; i++) await page.keyboard.press('Shift+ArrowRight');
    await page.keyboard.press('Enter');
    await press(button(page, 'Retry these…'));
    await confirm(page, '1 partition of', /job retry -partition 40 thumbnails-1$/, 'Retry');
    await waitForText(page, '118 of 120');
    await press(button(page, 'Show all'));
    await press(button(page, 'Next page'));
    await button(page, '99').waitFor();
    await waitForText(page.getByRole('row').filter({ has: button(page, '99') }), '/photos/IMG_0099.heic');
    await page.keyboard.press('f');
    await button(page, '99').waitFor({ state: 'detached' });
    await press(button(page, '41'));
    await press(button(dialog(page), 'Retry it…'));
    await confirm(page, '1 partition of', /-partition 41 /, 'Retry');
    await waitForText(dialog(page), 'was committed');
    await page.keyboard.press('Escape');
    await button(page, 'Retry failed…').waitFor();
    await page.keyboard.press('r');
    await confirm(page, '1 partition of', /job retry -failed thumbnails-1$/, 'Retry');
    await waitForText(page, '120 of 120');
    await page.waitForFunction(() => { // no square is red any more
      const canvas = document.querySelector('canvas'), { data } = canvas.getContext('2d').getImageData(0, 0, canvas.width, canvas.height);
      return !data.some((red, i) => i % 4 === 0 && red > 190 && data[i + 1] < 70);
    });
    await page.keyboard.press('3');
    await page.locator('.try.failed').nth(3).waitFor();
    assert.doesNotMatch(await page.locator('main').innerText(), /Not shown/);
    await page.keyboard.press('1');
    await press(link(page, '4 attempts'));
    await waitForText(page, 'The repeated ones of 120');
    assert.deepEqual(await page.locator('td .open').allTextContents(), ['3', '40', '41', '42']);
  },

  async 'the keyboard reaches every view, and saves a filter'() {
    const page = await open('/ui/');
    await link(page, 'thumbnails-1').waitFor();
    await page.keyboard.type('/partitions.total == 5');
    await waitForText(page, /^1 of \d+ runs$/);
    await page.keyboard.press('Escape');
    await page.keyboard.type('s<b>five\n');
    await page.goto(PAGE + '/ui/');
    await press(link(page, '<b>five'));
    for (const text of [/^1 of \d+ runs$/, '4 standing jobs']) await waitForText(page, text);
    await press(button(page, 'Forget the filter <b>five'));
    await link(page, '<b>five').waitFor({ state: 'detached' });
    await page.keyboard.type('j\n');
    await waitForText(page, 'Overview');
    for (const [keys, text] of [['2', /^5 partitions$/], ['3', 'at work'], ['4', 'files/'], ['f', 'No partition has failed'], ['1', '8 files, '],
      ['gp', '2 pipelines'], ['gc', 'may fail'], ['gu', 'By submitter'], ['gn', 'Check and plan'], ['gj', 'failed in 24h'], ['?', 'save the filter']]) {
      await page.keyboard.type(keys);
      await waitForText(page, text);
    }
  },

  async 'results are browsed and read'() {
    const page = await open('/ui/run/tables/results');
    await press(link(page, 'files/'));
    await page.waitForFunction(() => document.querySelector('.gallery img')?.naturalWidth === 9);
    assert.match(await downloaded(page, button(page, 'Download as ZIP')), /^PK.*files\/dot\.svg.*<svg /s);
    await press(button(page, `<b>2 & 'q".csv`));
    for (const name of ['<img src=x onerror=window.hacked=2>', 'a, b']) await page.getByRole('cell', { name }).waitFor();
    assert.equal(await downloaded(page), 'name,value\n<img src=x onerror=window.hacked=2>,"a, b"\n');
    await page.keyboard.press('ArrowRight');
    await waitForText(dialog(page), 'window.hacked=3');
    await press(button(dialog(page), 'Previous'));
    await waitForText(dialog(page), 'window.hacked=2');
    await page.keyboard.press('Escape');
    await press(button(page, 'caf\ufffd\\n\\x1b%41+#.txt'));
    await page.reload();
    await waitForText(dialog(page), 'café au lait');
    await page.keyboard.press('Escape');
    await press(button(page, 'dot.svg'));
    await page.waitForFunction(() => document.querySelector('.picture')?.naturalWidth === 9);
    const tab = await page.context().browser().newPage(); // a URL of the page's origin would not open there
    await tab.goto(await page.locator('.picture').getAttribute('src'));
    assert.equal(await tab.evaluate(() => window.origin), 'null');
    await tab.close();
    await visit(page, views.preview);
    assert.equal(await downloaded(page), 'n;square\n0;0\n1;1\n2;4\n3;9\n4;16\n');
    assert.equal(await offeredCommand(page), 'agent job results -o result tables-1');
  },

  async 'a jobspec is submitted with its scripts'() {
    const page = await open('/ui/new?namespace=lab');
    await page.getByLabel('Jobspec').fill('job "scripted" {\n  shell = "sh main.sh"\n}\n');
    const file = (name, text) => ({ name, mimeType: 'text/plain', buffer: Buffer.from(text) });
    await page.getByLabel('Scripts, other files').setInputFiles([file('main.sh', '. ./library.sh; greet'), file('library.sh', 'greet() { echo from the library; }')]);
    await press(button(page, 'Run…'));
    await confirm(page, '1 partition would run', /^curl .*jobs\?namespace=lab'$/s, 'Run');
    await waitForText(page, '1 succeeded');
    await press(button(page, 'Delete…'));
    await confirm(page, 'its 1 partition', /agent job delete/, 'Delete');
  },

  async 'a jobspec is corrected and run; the run is followed, paused, stopped and deleted'() {
    const page = await open('/ui/new?namespace=lab');
    const text = page.getByLabel('Jobspec');
    await text.fill(`job "typed" {\n  count = 2\n  parallelism { constant = 1 }\n  task "t" {\n    driver = "exec"\n    colour = "red"\n    config {\n      command = "sh"
      args = ["-c", "echo 'begun'; until [ -e ${FIXED}.more ]; do sleep 0.1; done; printf more; exec sleep 600"]\n    }\n  }\n}\n`);
    await press(button(page, 'Check and plan'));
    await waitForText(page.getByRole('alert'), ':6:');
    await waitForText(page, '✕ 6');
    await page.keyboard.type('#'); // the cursor is at the error
    await press(button(page, 'Run…'));
    await confirm(page, '2 partitions would run', /^curl .*jobs\?namespace=lab'$/s, 'Run');
    await waitForText(page, '1 running');
    await page.goto(PAGE + '/ui/node/client-1');
    await waitForText(row(page, 'typed-'), '1 running');
    await page.goto(PAGE + '/ui/?namespace=*');
    await press(page.getByRole('link', { name: /^typed-/ }));
    await waitForText(page.getByRole('region', { name: 'Cost' }), /^Core-hours(<0\.01|0\.\d+)$/); // no attempt has ended
    await picture(page, SCREENSHOTS, 'running');
    await press(link(page, 'Timeline'));
    await page.locator('.try.running').waitFor();
    await press(button(page, 'Logs'));
    await waitForText(dialog(page), 'begun');
    await writeFile(FIXED + '.more', '');
    await page.getByLabel('Search the log').fill('MORE');
    await waitForText(dialog(page), '1 of 2 lines');
    await press(button(dialog(page), 'Close'));
    for (const [verb, touches, name] of [['Pause', '1 waiting partition will not', 'hold'], ['Resume', 'may start again', 'release'], ['Stop', '2 unfinished partitions', 'stop'], ['Delete', 'its 2 partitions', 'delete']]) {
      await press(button(page, verb + '…'));
      await confirm(page, touches, new RegExp(`^agent job ${name} -namespace lab typed-`), verb);
      if (verb !== 'Stop') continue;
      await press(link(page, 'Overview'));
      await waitForText(page.getByRole('region', { name: 'Speed' }), /^Took$/);
      assert.doesNotMatch(await page.getByRole('region', { name: 'Speed' }).innerText(), /Nodes|At work/);
    }
    await waitForText(page, 'No runs yet');
  },

  async 'standing jobs are paused and started, and new runs wait behind a button'() {
    const page = await open('/ui/?search=ACKU');
    await waitForText(page, /^1 of \d+ runs$/);
    for (const verb of ['Pause', 'Resume']) {
      await press(button(row(page, 'Start…'), verb + '…')); // the failed job comes first
      await confirm(page, 'by itself', new RegExp(`standing ${verb.toLowerCase()} backup$`), verb);
    }
    await press(button(row(page, 'Start…'), 'Start…'));
    await page.getByLabel('disk').fill("it's b");
    await confirm(page, 'one run now', /standing start -id \S+ -param 'disk=it'\\''s b' backup$/, 'Start');
    await button(page, 'Show 1 new run').waitFor();
    assert.equal(await page.getByRole('link', { name: /^backup-/ }).count(), 1);
    const earlier = await page.getByRole('link', { name: /^backup-/ }).innerText(); // it has failed, so it may stay first
    await page.keyboard.press('n');
    await page.getByRole('link', { name: /^backup-/ }).nth(1).waitFor();
    await press(page.getByRole('link', { name: /^backup-/ }).filter({ hasNotText: earlier }));
    await waitForText(page, "disk=it's b");
  },

  async 'a node gets no work, and a run says why it waits'() {
    const page = await open('/ui/cluster');
    await press(button(page, 'No new work…'));
    await confirm(page, 'Running partitions go on', /node eligibility -disable /, 'Stop new work');
    await waitForText(page, '1 needs a look');
    shell('agent job run -id waiting-1 -detach -- true');
    const other = await open('/ui/cluster?namespace=lab');
    await waitForText(other.getByRole('listitem').filter({ hasText: 'waiting-1' }), 'eligible');
    await other.context().close();
    await page.bringToFront();
    await page.keyboard.type('gj');
    await page.getByRole('row').nth(1).filter({ hasText: /stuck.*waiting-1.*eligible/ }).waitFor();
    await page.goBack();
    await press(button(page, 'Give it work…'));
    await confirm(page, 'may be placed', /node eligibility -enable /, 'Give it work');
    await press(button(page, 'Drain…'));
    await confirm(page, /\d+ outputs will move/, /node drain \S+$/, 'Drain');
    await press(button(page, 'Cancel drain…'));
    await confirm(page, 'gets work again', /node drain -cancel /, 'Cancel the drain');
    await waitForText(row(page, 'client-1'), 'ready');
  },

  async 'a run that a limit holds back in part waits, too'() {
    shell('agent quota apply default -limit cores=1; agent job run -id limited-1 -detach -cores 1 -count 2 -- sleep 600');
    try {
      const page = await open('/ui/cluster');
      await waitForText(page.getByRole('listitem').filter({ hasText: 'limited-1' }), /waits for the quota.*limited-1 \(1 core/);
    } finally {
      shell('agent job stop limited-1; agent quota delete default');
    }
  },

  async 'the page says when it is out of date, and recovers'() {
    const page = await open('/ui/run/tables');
    await waitForText(page, '5 of 5');
    await page.context().setOffline(true);
    await waitForText(page.getByRole('alert'), 'may be out of date');
    await page.context().setOffline(false);
    await page.getByRole('alert').waitFor({ state: 'detached' });
    for (const hint of ['wait for an election, or read with ?stale=true (-stale)', 'it may have been done: asking again is safe']) {
      await page.route(/\/summary/, (route) => route.fulfill({ status: 503, json: { detail: 'no leader', hint } }));
      await page.reload();
      await waitForText(page.getByRole('alert'), 'until a majority of the servers responds');
    }
  },
};

await runSteps(steps);
