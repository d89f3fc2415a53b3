// Shows the log of a partition as it is written.
import { copyButton, openDialog, problemText } from './dialog.js';
import { h, show } from './element.js';
import { send, textLines } from './request.js';
import { counted } from './words.js';

/** How many lines stay in the page. Earlier ones are on the node: the command prints them. */
const kept = 5000;

/** Removes what terminals use for colours and cursors. @param {string} line */
function plain(line) {
  // eslint-disable-next-line no-control-regex
  return line.replace(/\x1b\[[0-9;?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)/g, '').replace(/[\x00-\x08\x0b-\x1f\x7f]/g, '\ufffd');
}

/** @param {string} run @param {number} partition @param {boolean} stderr */
export function openLog(run, partition, stderr) {
  const text = h('pre', { class: 'log', tabindex: 0, 'aria-label': 'Log' }), state = h('p', { class: 'quiet' }), problem = h('div');
  const search = h('input', { type: 'search', placeholder: 'Search', 'aria-label': 'Search the log' });
  const which = h('button', { onclick: () => { stderr = !stderr; void load(); } });
  const copy = h('span');
  const dialog = openDialog(`Partition ${partition} of ${run}`, h('div', { class: 'tools' }, which, search, copy), problem, text, state);
  dialog.classList.add('wide');
  /** @type {string[]} */
  let lines = [];
  let dropped = 0, reading = new AbortController(), drawing = 0;
  dialog.addEventListener('close', () => reading.abort());
  search.addEventListener('input', () => draw());

  function draw() {
    drawing = 0;
    const wanted = search.value.toLowerCase();
    const shown = wanted ? lines.filter((l) => l.toLowerCase().includes(wanted)) : lines;
    const atEnd = text.scrollTop + text.clientHeight >= text.scrollHeight - 8;
    text.textContent = shown.join('\n');
    if (atEnd) text.scrollTop = text.scrollHeight;
    state.textContent = (wanted ? `${counted(shown.length, 'line')} of ${counted(lines.length, 'line')}` : counted(lines.length, 'line')) + (dropped ? ', the newest ones. The command prints all.' : '');
  }

  async function load() {
    reading.abort();
    reading = new AbortController();
    const { signal } = reading;
    lines = [];
    dropped = 0;
    which.textContent = stderr ? 'Show stdout' : 'Show stderr';
    show(problem);
    show(copy, copyButton(`agent job logs ${stderr ? '-stderr ' : ''}${run}/${partition}`));
    draw();
    try {
      const response = await send('GET', `/job/${encodeURIComponent(run)}/logs`, { query: { partition, stderr, follow: true, tail: kept }, signal });
      for await (const line of textLines(response)) {
        lines.push(plain(line));
        if (lines.length > kept) dropped += lines.splice(0, lines.length - kept).length;
        drawing ||= requestAnimationFrame(draw);
      }
    } catch (said) {
      if (!signal.aborted) show(problem, problemText(said));
    }
  }
  void load();
}
