// The grid of a run's partitions, with its choice of colours and their legend.
import { histogram, states, unpack } from '../cells.js';
import { h, show } from '../element.js';
import { poll } from '../poll.js';
import { Grid } from '../grid.js';
import { runPath, send } from '../request.js';
import { updateQuery } from '../router.js';
import { pluralize, duration, number, isTerminal, size } from '../format.js';

/** The colourings, each with its name and the meaning of a value. */
const scales = new Map(/** @type {[string, [string, (n: number) => string]][]} */ ([
  ['', ['state', (n) => states[n]]],
  ['duration', ['duration', (n) => n ? 'under ' + duration(2 ** n) : 'under 1 ms, or not ended']],
  ['bytes', ['bytes of input', (n) => n ? 'under ' + size(2 ** n) : 'none']],
  ['memory', ['peak memory', (n) => n ? 'under ' + size(2 ** n * 1024) : 'none']],
  ['attempts', ['attempts', (n) => n < 9 ? pluralize(n, 'attempt') : '9 or more']],
  ['node', ['node', () => '']],
]));

/** Returns a colour for each value. Scales go from light to dark, so that they need no sense of hue. @param {string} by @param {number[]} values Ascending. */
function palette(by, values) {
  const style = getComputedStyle(document.documentElement);
  if (!by) return states.map((s) => style.getPropertyValue('--' + s));
  const colours = [style.getPropertyValue('--pending')], nonZero = values.filter(Boolean);
  nonZero.forEach((value, i) => {
    const t = nonZero.length > 1 ? i / (nonZero.length - 1) : 0.5;
    colours[value] = by === 'node' ? `oklch(${55 + value % 3 * 12}% 0.13 ${value * 137.5 % 360})` : `oklch(${88 - 44 * t}% 0.14 ${100 + 200 * t})`;
  });
  return colours;
}

/**
 * @param {import('../types').ViewContext} place @param {{ run: import('../types').Summary, index: string }} latest
 * @param {(span: import('../grid.js').Span) => void} onSelect
 */
export function partitionGrid({ query, signal }, latest, onSelect) {
  let by = '', index = '';
  const colouring = h('select', { 'aria-label': 'Colour by' },
    [...scales].map(([value, [name]]) => h('option', { value, selected: value === query.get('by') }, 'colour by ' + name)));
  const canvas = h('canvas', { class: 'grid', tabindex: 0, role: 'img', 'aria-label': 'Partitions' });
  const pointer = h('span', { class: 'quiet', 'aria-live': 'polite' }), legend = h('p', { class: 'scale quiet' }), problem = h('div');
  const meaning = (/** @type {number} */ value) => scales.get(by)?.[1](value);
  const grid = new Grid(canvas, ({ first, last }) => show(pointer, first === last ? `Partition ${first} ${meaning(grid.cells[first])}` : `Partitions ${first} to ${last}`), onSelect);

  function draw(cells = grid.cells) {
    const counts = histogram(cells), values = [...counts.keys()].filter((v) => counts[v]), colours = palette(by, values);
    grid.set(cells, colours, !by);
    show(legend, by && by !== 'node' && values.map((v) => h('span', {}, h('i', { style: { background: colours[v] } }), `${meaning(v)}: ${number(counts[v])}`)),
      by === 'node' && h('span', {}, 'The partitions of a node have one colour.'),
      grid.perSquare > 1 && h('span', {}, `A square has ${number(grid.perSquare)} partitions, and shows ${by ? 'the highest value' : 'the most urgent state'}.`));
  }

  const reload = poll(signal, problem, async (pollSignal) => {
    const { run } = latest, wanted = colouring.value, same = wanted === by && grid.cells.length === run.partitions.total;
    if (same && index === latest.index && isTerminal(run.status)) return 500;
    const response = await send('GET', runPath(run, 'grid'), { query: { packed: true, by: wanted, since: same && grid.cells.length > 0 && index }, signal: pollSignal });
    const packed = new Uint8Array(await response.arrayBuffer());
    [by, index] = [wanted, response.headers.get('X-Sheaf-Index') ?? ''];
    draw(unpack(packed, grid.cells));
    canvas.ariaLabel = `${pluralize(grid.cells.length, 'partition')} by ${by || 'state'}. The arrow keys choose one, with Shift several, and Enter shows them.`;
    return undefined;
  });
  colouring.onchange = () => {
    updateQuery({ by: colouring.value });
    reload();
  };
  window.addEventListener('resize', () => draw(), { signal });
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => draw(), { signal });
  return { element: h('div', {}, h('div', { class: 'tools' }, colouring, pointer), problem, canvas, legend), grid };
}
