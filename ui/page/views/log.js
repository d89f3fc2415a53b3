// Shows the log of a partition as it is written.
import { command, copyButton } from '../command.js';
import { openPanel } from '../dialog.js';
import { downloadButton } from '../download.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { problemText } from '../problem.js';
import { read, runPath, send, textChunks } from '../request.js';
import { updateQuery } from '../router.js';
import { pluralize, number, terminalLines } from '../format.js';

/** @typedef {import('../types').Summary} RunStub */

/** How many lines and characters stay in the page. A download has the earlier ones. */
const maxLines = 5000, maxCharacters = 1 << 20;

/** Returns the first partition in a state, from a number on. @param {RunStub} run @param {string} state @returns {Promise<number | undefined>} */
async function firstIn(run, state, from = 0) {
  if (from >= run.partitions.total) return undefined;
  const partitions = from ? `${from}-${run.partitions.total - 1}` : '';
  return (await read(runPath(run, 'partitions'), { state, partitions, per_page: 1 })).data[0]?.index;
}

/** Opens the log that matters most: that of a failed partition, or else of a running one. @param {RunStub} run @param {AbortSignal} view */
export async function openFirstLog(run, view) {
  const failed = run.partitions.failed > 0;
  const partition = await firstIn(run, failed ? 'failed' : 'running').catch(() => 0); // the log shows the problem
  if (!view.aborted) openLog(run, partition ?? 0, failed, view);
}

/** @param {RunStub} run @param {number} partition @param {boolean} stderr @param {AbortSignal} view */
export function openLog(run, partition, stderr, view) {
  const text = h('pre', { class: 'log', tabindex: 0 }), state = h('p', { class: 'quiet' }), problem = h('div');
  const failed = (/** @type {unknown} */ error) => show(problem, problemText(error));
  const stream = () => stderr ? 'stderr' : 'stdout';
  const search = h('input', { type: 'search', placeholder: 'Search', 'aria-label': 'Search the log', value: new URLSearchParams(location.search).get('find') });
  const address = () => ({ log: String(partition), stream: stream(), find: search.value });
  const partitionInput = h('input', { type: 'number', min: 0, max: run.reduce?.index ?? run.partitions.total - 1, required: true });
  const streams = h('span', { class: 'choice' });
  const nextFailed = async () => selectPartition(await firstIn(run, 'failed', partition + 1) ?? await firstIn(run, 'failed') ?? partition);
  const { signal } = openPanel({ title: `Logs of ${run.id}`, kind: 'wide', address: address(), view },
    h('div', { class: 'tools' }, h('label', { class: 'inline' }, 'Partition', partitionInput),
      run.partitions.failed > 0 && h('button', { onclick: () => nextFailed().catch(failed) }, 'Next failed'), streams, search,
      downloadButton(() => `${run.id}-${partition}-${stream()}.log`, () => send('GET', runPath(run, 'logs'), { query: { partition, stderr } }), failed),
      copyButton(() => command('job logs', [stderr && '-stderr', `${run.id}/${partition}`]))),
    problem, text, state);
  partitionInput.onchange = () => partitionInput.reportValidity() && selectPartition(partitionInput.valueAsNumber);
  search.oninput = () => {
    updateQuery(address());
    draw();
  };

  let printed = '', drawTimer = 0, attempt = '', streamed = '', mayFallBack = stderr;
  function draw() {
    drawTimer = 0;
    const lines = terminalLines(printed).slice(-maxLines), wanted = search.value.toLowerCase();
    const shown = lines.filter((l) => l.toLowerCase().includes(wanted));
    const atEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
    show(text, shown.join('\n'));
    if (atEnd) text.scrollTop = text.scrollHeight;
    show(state, attempt && h('span', {}, attempt + ': '), h('span', {}, wanted && `${number(shown.length)} of `, pluralize(lines.length, 'line'),
      (lines.length === maxLines || printed.length === maxCharacters) && ', the newest ones. The download has all.'));
  }

  /** @param {number} n */
  function selectPartition(n) {
    partition = n;
    reload();
  }

  /** @param {string} name */
  function selectStream(name) {
    [stderr, mayFallBack] = [name === 'stderr', false];
    reload();
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    updateQuery(address());
    if (document.activeElement !== partitionInput) partitionInput.value = String(partition);
    show(streams, ['stdout', 'stderr'].map((name) => h('button', { 'aria-pressed': String(name === stream()), onclick: () => selectStream(name) }, name)));
    const p = /** @type {import('../types').Partition} */ ((await read(`/partition/${encodeURIComponent(run.id)}/${partition}`, {}, pollSignal)).data);
    const wanted = [partition, stream(), p.attempt].join(), hasBegun = p.attempt > 0 || p.state === 'reused';
    attempt = hasBegun ? `Attempt ${p.attempt}` : p.state === 'pending' ? 'It has not run yet' : 'It has not run';
    if (wanted === streamed) return 1000;
    [printed, streamed] = ['', ''];
    show(problem);
    draw();
    if (!hasBegun) return 1000;
    const response = await send('GET', runPath(run, 'logs'), { query: { partition, stderr, follow: true, tail: maxLines }, signal: pollSignal });
    for await (const chunk of textChunks(response)) {
      pollSignal.throwIfAborted();
      printed = (printed + chunk).slice(-maxCharacters);
      drawTimer ||= window.setTimeout(draw, 100);
    }
    streamed = wanted;
    const isSilent = !printed.replace(/^sheaf-shell: line \d+: the script stops here.*\n?/m, ''); // that line is not the task's own
    if (mayFallBack && isSilent && p.state === 'failed') selectStream('stdout'); // many programs print their errors there
    return 0;
  });
}
