// Checks that the page does what it says, and says what is true, also under faults. TestPageTellsTheTruth has the cluster. DIR is a
// directory that tasks can read, IMAGE an image with sh, and FAULTS a URL that causes the fault in its path.
import assert from 'node:assert/strict';
import { exec } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { proxy } from './proxy.mjs';

const { PAGE, TOKEN, open } = await import('./browser.mjs');
const { button, dialog, link, row, runSteps, shell, waitForText } = await import('./steps.mjs');
const { AGENT, DIR, FAULTS, IMAGE } = process.env;

function write(name, text = '') {
  mkdirSync(dirname(`${DIR}/${name}`), { recursive: true });
  writeFileSync(`${DIR}/${name}`, text);
  return `${DIR}/${name}`;
}
const until = (name) => `until [ -e ${DIR}/${name} ]; do sleep 0.1; done`;
const once = 'retry { attempts = 1 }';
const jobspec = (name, script, more = '') => `job "${name}" {\n shell = "${script}"\n${more}\n}\n`;
const submit = (flags, ...job) => shell(`agent job run ${flags} ${write('job.hcl', jobspec(...job))} || [ $? = 3 ]`);
const countRuns = (name) => shell(`agent job list -q -filter 'name == "${name}"'`).split('\n').length - 1;
const source = (file) => readFileSync(new URL('../../ui/page/' + file, import.meta.url), 'utf8');

/** Describes a request without what the agent would fill in. */
async function describe({ method, url, type, body }, hasOwnID) {
  const { pathname, searchParams } = new URL(url, PAGE), namespace = searchParams.get('namespace') || 'default';
  if (type.startsWith('multipart')) {
    const form = await new Response(body, { headers: { 'Content-Type': type } }).formData();
    return { method, pathname, namespace, form: await Promise.all([...form].map(async ([name, v]) => [name, v.name, v.name ? await v.text() : v.replaceAll('\r\n', '\n')])) };
  }
  return { method, pathname, namespace, body: JSON.parse(body.toString() || '{}', (key, value) => key === 'id' && hasOwnID ? undefined : value) };
}

/** Compares the request of the open dialog with that of its command. Then loses the response, and confirms again. */
async function act(page, verb) {
  await page.evaluate(() => navigator.clipboard.writeText(''));
  await button(dialog(page), 'Copy as command').click();
  await waitForText(page, 'Copied: ');
  const line = await page.evaluate(() => navigator.clipboard.readText()), hasOwnID = line.includes('backfill');
  Object.assign(proxy, { mode: 'dry', changes: [] });
  const env = { ...process.env, SHEAF_ADDR: PAGE, SHEAF_TOKEN: TOKEN };
  const printed = await new Promise((resolve) => { exec(`agent() { "${AGENT}" "$@"; }; ${line}`, { env, cwd: DIR + '/project' }, (_, out, err) => resolve(out + err)); });
  const [want] = proxy.changes;
  assert.ok(want, `${line} changes something: ${printed}`);
  Object.assign(proxy, { mode: 'lossy', changes: [] });
  await button(dialog(page), verb).click();
  await dialog(page).getByRole('alert').waitFor();
  assert.deepEqual(await describe(proxy.changes[0], hasOwnID), await describe(want, hasOwnID), line);
  proxy.mode = '';
  await button(dialog(page), verb).click();
  await button(page, verb).waitFor({ state: 'detached' });
}

async function choose(page, name, verb) {
  await button(page, name).first().click();
  await act(page, verb);
}

const steps = {
  async 'every action sends what its command sends, and can be repeated after a lost response'() {
    const files = readdirSync(new URL('../../ui/page/views', import.meta.url));
    assert.equal(files.map((file) => source('views/' + file)).join().match(/command: \(\)/g).length, 12, 'a new action needs a place in this test');
    write('project/lib/a;"b".sh', 'echo from the folder');
    write('project/.env', 'KEY=1');
    write('project/job.hcl', jobspec('acted', `sh lib/*; ${until('never')}`));
    const page = await open('/ui/new');
    await page.getByLabel('Or their folder').setInputFiles(DIR + '/project');
    await waitForText(page, '1 file chosen');
    await button(page, 'Run…').click();
    await waitForText(dialog(page), 'It gets 1 file: lib/a;"b".sh');
    assert.doesNotMatch(await dialog(page).innerText(), /at once/);
    await act(page, 'Run');
    await button(page, 'Logs').click();
    await waitForText(dialog(page), 'from the folder');
    await page.keyboard.press('Escape');
    for (const verb of ['Pause', 'Resume', 'Stop']) await choose(page, verb + '…', verb);
    await choose(page, 'Retry cancelled…', 'Retry');
    assert.equal(shell('agent job stop -q acted > /dev/null; agent job status -t {{.generation}} acted').trim(), '2');
    assert.equal(countRuns('acted'), 1);
    await button(page, 'Run again…').click();
    await waitForText(page, '1 file chosen');
    assert.match(await page.getByLabel('Jobspec', { exact: true }).inputValue(), /sh lib/);
    await button(page, 'Remove them').click();
    await page.goBack();
    await choose(page, 'Delete…', 'Delete');

    await link(page, 'New run').click();
    await page.getByLabel('Jobspec', { exact: true }).fill(jobspec('days', `test -e ${DIR}/day-\${param.day}`, `on_request = true\nparameter "day" {}\n${once}`));
    await choose(page, 'Run…', 'Run');
    await link(page, 'days').click();
    for (const verb of ['Pause', 'Resume']) await choose(page, verb + '…', verb);
    await button(page, 'Start…').click();
    await page.getByLabel('day', { exact: true }).fill('2026-01-01 ');
    await act(page, 'Start');
    shell('agent standing start -detach -param day=2026-01-03 days');
    const cell = (name) => page.getByRole('cell', { name: 'days day=2026-01-' + name, exact: true });
    await waitForText(page, '3 slices, 3 not done');
    await cell('01 failed').getByRole('button').click();
    write('day-2026-01-01');
    await choose(page, 'Run it again…', 'Run again');
    await cell('01 done').waitFor();
    await cell('03 failed').getByRole('button').click();
    await choose(page, 'Skip it…', 'Skip');
    await cell('03 skipped').waitFor();
    assert.equal(countRuns('days'), 3);

    await page.goto(PAGE + '/ui/node/client-2');
    await choose(page, 'No new work…', 'Stop new work');
    await choose(page, 'Drain…', 'Drain');
    await waitForText(page, 'empty');
    submit('', 'kept', 'echo 1 > o/a', 'output "o" {}');
    await page.goto(PAGE + '/ui/node/client-1');
    await choose(page, 'Drain…', 'Drain');
    await waitForText(page, /outputs? left; \w/);
    await choose(page, 'Cancel drain…', 'Cancel the drain');
    await page.goto(PAGE + '/ui/node/client-2');
    await choose(page, 'Give it work…', 'Give it work');
  },

  async 'every view follows the cluster, and recovers from an outage'() {
    submit('-detach -id live-1', 'live', `${until('live')}; echo 1 > o/made`, 'output "o" {}');
    submit('', 'asked', 'true', 'on_request = true');
    const views = {
      '/': [/succeeded\s*live-1/], '/run/:run': ['1 succeeded'], '/run/:run/partitions': [/^0\s*✓ succeeded/], '/run/:run/timeline': ['1 ended'],
      '/run/:run/results': ['o/'], '/pipelines': ['stored-later'], '/standing/:name': ['asked-1'], '/node/:node': ['no new work'],
      '/usage': [/^late\d/, '?namespace=*'], '/cluster': ['no new work'],
    };
    assert.deepEqual([...source('app.js').matchAll(/^route\('(.*?)'/gm)].map((m) => m[1]), [...Object.keys(views), '/new', '/sign-in']);
    const pages = await Promise.all(Object.entries(views).map(async ([path, [, query = '']]) => {
      const page = await open('/ui' + path.replace(':run', 'live').replace(':name', 'asked').replace(':node', 'client-2') + query);
      await page.locator('main :is(tbody tr, .facts, .card, .lane)').first().waitFor({ state: 'attached' });
      return page;
    }));
    const late = await open('/ui/sign-in');
    await late.getByLabel('Token').waitFor();
    proxy.mode = 'down';
    await link(late, 'Pipelines').click();
    write('live');
    shell('agent job wait live; agent standing start -id asked-1 asked; agent namespace apply late; agent job run -namespace late -- true');
    shell('agent node eligibility -disable client-2');
    submit('', 'stored-later', 'true', 'on_request = true');
    await Promise.all([late, ...pages].map((page) => waitForText(page, 'The agent does not answer')));
    proxy.mode = '';
    await Promise.all(Object.values(views).map(async ([text], i) => {
      await (typeof text === 'string' ? waitForText(pages[i], text) : row(pages[i], text).waitFor());
      await pages[i].getByRole('alert').first().waitFor({ state: 'detached' });
    }));
    await waitForText(late, 'stored-later');
    shell('agent node eligibility -enable client-2');

    const standing = pages[6];
    shell('agent standing delete asked');
    await button(standing, 'Start…').waitFor({ state: 'hidden' });
    submit('', 'asked', 'true', 'on_request = true');
    await button(standing, 'Start…').waitFor();
    proxy.mode = 'frozen';
    await standing.getByText('slow to answer').waitFor({ timeout: 20_000 }); // before the request ends, after a minute
    await link(standing, 'Usage').click();
    await standing.getByRole('heading', { name: 'Loading…' }).waitFor();
    proxy.mode = '';
    await waitForText(standing, 'By submitter');
  },

  async 'an attempt that hung is drawn, and a trap hides no cause'() {
    submit('-id hung-1', 'hung', '[ $SHEAF_ATTEMPT = 2 ] || sleep 600', 'task "t" { timeout = "5s" }');
    const page = await open('/ui/run/hung-1/timeline');
    assert.match(await page.locator('.try.failed').textContent(), /^partition 0: [\d.]+s, failed$/);
    submit('-id trapped-1', 'trapped', "trap 'echo cleaning up >&2' EXIT; set -- disk network; shift ${partition.index}; echo no $1 >&2; exit 1", `count = 2\n${once}`);
    await page.goto(PAGE + '/ui/run/trapped-1');
    for (const cause of ['disk', 'network']) await page.getByRole('heading', { name: `no ${cause}; cleaning up` }).waitFor();
  },

  async 'a log follows the attempts, and rows change under the mouse'() {
    submit('', 'twice', `echo try $SHEAF_ATTEMPT; ${until('try$SHEAF_ATTEMPT')}; [ $SHEAF_ATTEMPT = 2 ]`, 'on_request = true');
    shell('agent standing start -hold -id twice-1 twice');
    const page = await open('/ui/run/twice-1?log=0'), history = await open('/ui/standing/twice'), stopping = await open('/ui/run/twice-1');
    await waitForText(dialog(page), 'It has not run yet');
    await row(history, 'twice-1').hover();
    await button(stopping, 'Stop…').click();
    shell('agent job release twice-1');
    for (const n of [1, 2]) {
      for (const text of [`try ${n}`, `Attempt ${n}`]) await waitForText(dialog(page), text);
      write('try' + n);
    }
    await waitForText(row(history, 'twice-1'), 'succeeded');
    await button(dialog(stopping), 'Stop').click();
    await waitForText(stopping, 'has already succeeded');
  },

  async 'a failed reduce has its log and a retry, and repeats nothing'() {
    submit('', 'summed', 'echo 1 > o/a', `output "o" {}\n${once}\nreduce "sum" {\n shell = "echo cannot add; test -e ${DIR}/add"\n}`);
    const page = await open('/ui/run/summed');
    await button(page, 'Log of the reduce').click();
    await waitForText(dialog(page), 'cannot add'); // from stdout
    await page.keyboard.press('Escape');
    await waitForText(page, 'At work');
    assert.doesNotMatch(await page.locator('main').innerText(), /Repeated/);
    write('add');
    await choose(page, 'Retry it…', 'Retry');
    await waitForText(page.locator('.state'), 'succeeded');
  },

  async 'a stopped run has its finished outputs, and a download outlasts its preview'() {
    submit('-detach', 'halted', `echo done > o/a; [ $SHEAF_PARTITION_INDEX = 0 ] || ${until('never')}`, 'count = 2\noutput "o" {}');
    const page = await open('/ui/run/halted/results');
    await waitForText(page, '1 of 2');
    shell('agent job stop halted');
    const [partial] = await Promise.all([page.waitForEvent('download'), button(row(page, 'o/0/a'), 'Download').click()]);
    assert.equal(readFileSync(await partial.path(), 'utf8'), 'done\n');

    submit('', 'tabbed', 'printf "a,b,c\\tname\\n1,2,3\\tx\\n" > o/t.tsv; echo no > o/broken.png'.replaceAll('"', "'"), 'output "o" {}');
    await page.goto(PAGE + '/ui/run/tabbed/results?folder=o&file=t.tsv');
    await page.getByRole('cell', { name: '1,2,3' }).waitFor();
    proxy.mode = 'frozen';
    await button(dialog(page), 'Download').click();
    await page.keyboard.press('Escape');
    proxy.mode = '';
    await page.waitForEvent('download');
    await button(page, 'broken.png').click();
    await waitForText(dialog(page), 'This picture is damaged');
  },

  async 'a chosen file goes with the job, also into a container, until it changes'() {
    const page = await open('/ui/new'), script = write('hello.sh', 'echo hello from $(uname -s)');
    await page.getByLabel('Scripts, other files').setInputFiles([script, write('hello.hcl', jobspec('boxed', 'sh *.sh', `image = "${IMAGE}"`))]);
    await waitForText(page, '1 file chosen');
    rmSync(script);
    write('hello.sh', 'echo hello from the container');
    await button(page, 'Run…').click();
    await waitForText(page.getByRole('alert'), 'Choose the file again');
    await page.getByLabel('Scripts, other files').setInputFiles(script);
    await button(page, 'Run…').click();
    await button(dialog(page), 'Run').click();
    await button(page, 'Logs').click();
    await waitForText(dialog(page), 'hello from the container');
  },

  async 'a failed cell of the grid of samples leads to its log'() {
    write('stages/samples.csv', 'sample,weight\nliver,1\nlung,x\n');
    const stage = (name, from, script) => jobspec(name, script, `input "i" { source = "job://${from}/o" }\nsplit { from = "i" }\noutput "o" {}\n${once}`);
    write('stages/all.hcl', jobspec('weigh', 'echo ${row.weight} > o/${row.sample}', 'split { rows = "samples.csv" }\noutput "o" {}')
      + stage('check', 'weigh', 'cp i/* o/; grep -q 1 i/* || { echo no number >&2; exit 1; }') + stage('report', 'check', 'cp i/* o/')
      + jobspec('total', 'cat i/*', 'input "i" { source = "job://report/o" }'));
    const page = await open('/ui/new');
    await page.getByLabel('Or their folder').setInputFiles(DIR + '/stages');
    await waitForText(page, '1 file chosen');
    await button(page, 'Run…').click();
    for (const text of ['2 rows would run', 'It follows weigh']) await waitForText(dialog(page), text);
    await button(dialog(page), 'Run').click();
    const cell = (name) => page.getByRole('cell', { name, exact: true });
    for (const name of ['weigh lung succeeded', 'report liver succeeded', 'report lung skipped']) await cell(name).waitFor();
    await button(page, 'Only failed samples').click();
    await cell('report liver succeeded').waitFor({ state: 'detached' });
    await cell('check lung failed').getByRole('link').click();
    await waitForText(dialog(page), 'no number');
  },

  async 'a skipped group leads to the lane that failed'() {
    write('groups/lanes.csv', 'sample,lane\nliver,l1\nlung,l2\nlung,broken\n');
    const stage = (name, from, split) => jobspec(name, 'cat i/* > o/${item.number}', `input "i" { source = "job://${from}/o" }\nsplit {\nfrom = "i"\n${split}\n}\noutput "o" {}`);
    write('groups/all.hcl', jobspec('align', 'echo ${row.lane} | tee o/${row.lane} | grep -v broken || { echo cannot align >&2; exit 1; }',
      `split { rows = "lanes.csv" }\noutput "o" {}\n${once}`) + stage('merge', 'align', 'group_by = "sample"') + stage('call', 'merge', 'sweep = { chr = ["X", "Y"] }'));
    const page = await open('/ui/new');
    await page.getByLabel('Or their folder').setInputFiles(DIR + '/groups');
    await waitForText(page, '1 file chosen');
    await button(page, 'Run…').click();
    await waitForText(dialog(page), 'It follows align');
    await button(dialog(page), 'Run').click();
    const cell = (name) => page.getByRole('cell', { name, exact: true });
    for (const name of ['align l2 succeeded', 'align broken failed', 'merge liver succeeded', 'merge lung skipped', 'call liver Y succeeded']) await cell(name).waitFor();
    await cell('call lung X skipped').getByRole('link').click();
    await waitForText(dialog(page), 'cannot align');
  },

  async 'words find runs, and a wrong field is named'() {
    submit('-id Invoice-for-March', 'invoice', 'true');
    const page = await open('/ui/');
    for (const [text, want] of [['invoice March', /^1 of \d+ runs$/], ['März', 'No run matches'], ['invo*', /^1 of \d+ runs$/], ['colour == 1', /colour.*the fields are id, name/s]]) {
      await page.getByLabel('Search runs').fill(text);
      await waitForText(page, want);
    }
    assert.equal(await page.getByRole('link', { name: 'Invoice-for-March' }).count(), 0);
  },

  async 'logs and results survive the loss of a node and of the leader'() {
    submit('', 'spread', 'sleep 0.3; echo log $SHEAF_PARTITION_INDEX; echo $SHEAF_PARTITION_INDEX > o/all', 'count = 8\noutput "o" { merge = "concat" }');
    const page = await open('/ui/cluster');
    await waitForText(page, '1 server may fail');
    await fetch(FAULTS + '/client');
    await fetch(FAULTS + '/leader');
    await waitForText(row(page, 'client-2'), 'down');
    await page.goto(PAGE + '/ui/run/spread/results?folder=o&file=all');
    await waitForText(dialog(page), '0 1 2 3 4 5 6 7');
    for (let n = 0; n < 8; n++) {
      await page.goto(PAGE + `/ui/run/spread?log=${n}`);
      await waitForText(dialog(page), `log ${n}`);
    }
  },
};

await runSteps(Object.fromEntries(Object.entries(steps).map(([name, step]) => [name, () => step().finally(() => { proxy.mode = ''; })])));
