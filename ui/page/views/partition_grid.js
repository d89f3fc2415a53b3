// The grid of a run's partitions, with its choice of colours and their legend.
import { histogram, states, unpack } from '../cells.js';
import { h, show } from '../element.js';
import { follow } from '../follow.js';
import { Grid } from '../grid.js';
import { runPath, send } from '../request.js';
import { remember } from '../router.js';
import { counted, duration, number, over, size } from '../words.js';

/** The colourings, each with its name and the meaning of a value. */
const scales = new Map(/** @type {[string, [string, (n: number) => string]][]} */ ([
  ['', ['state', (n) => states[n]]],
  ['duration', ['duration', (n) => n ? 'under ' + duration(2 ** n) : 'under 1 ms, or not ended']],
  ['bytes', ['bytes of input', (n) => n ? 'under ' + size(2 ** n) : 'none']],
  ['memory', ['peak memory', (n) => n ? 'under ' + size(2 ** n * 1024) : 'none']],
  ['attempts', ['attempts', (n) => n < 9 ? counted(n, 'attempt') : '9 or more']],
  ['node', ['node', () => '']],
]));

/** Returns a colour for each value. Scales go from light to dark, so that they need no sense of hue. @param {string} by @param {number[]} values Ascending. */
function coloursOf(by, values) {
  const style = getComputedStyle(document.documentElement);
  if (!by) return states.map((s) => style.getPropertyValue('--' + s));
  const colours = [style.getPropertyValue('--pending')], some = values.filter(Boolean);
  some.forEach((value, i) => {
    const t = some.length > 1 ? i / (some.length - 1) : 0.5;
    colours[value] = by === 'node' ? `oklch(${55 + value % 3 * 12}% 0.13 ${value * 137.5 % 360})` : `oklch(${88 - 44 * t}% 0.14 ${100 + 200 * t})`;
  });
  return colours;
}

/**
 * @param {import('../types').Place} place @param {{ run: import('../types').Summary, index: string }} latest
 * @param {(span: import('../grid.js').Span) => void} chosen
 */
export function partitionGrid({ query, signal }, latest, chosen) {
  let by = '', index = '';
  const colouring = h('select', { 'aria-label': 'Colour by' },
    [...scales].map(([value, [name]]) => h('option', { value, selected: value === query.get('by') }, 'colour by ' + name)));
  const canvas = h('canvas', { class: 'grid', tabindex: 0, role: 'img', 'aria-label': 'Partitions' });
  const pointer = h('span', { class: 'quiet', 'aria-live': 'polite' }), legend = h('p', { class: 'scale quiet' }), problem = h('div');
  const meaning = (/** @type {number} */ value) => scales.get(by)?.[1](value);
  const grid = new Grid(canvas, ({ first, last }) => show(pointer, first === last ? `Partition ${first} ${meaning(grid.cells[first])}` : `Partitions ${first} to ${last}`), chosen);

  function draw(cells = grid.cells) {
    const counts = histogram(cells), values = [...counts.keys()].filter((v) => counts[v]), colours = coloursOf(by, values);
    grid.set(cells, colours, !by);
    show(legend, by && by !== 'node' && values.map((v) => h('span', {}, h('i', { style: { background: colours[v] } }), `${meaning(v)}: ${number(counts[v])}`)),
      by === 'node' && h('span', {}, 'The partitions of a node have one colour.'),
      grid.share > 1 && h('span', {}, `A square has ${number(grid.share)} partitions, and shows ${by ? 'the highest value' : 'the most urgent state'}.`));
  }

  const again = follow(signal, problem, async (reading) => {
    const { run } = latest, wanted = colouring.value, same = wanted === by && grid.cells.length === run.partitions.total;
    if (same && index === latest.index && over(run.status)) return 500;
    const response = await send('GET', runPath(run, 'grid'), { query: { packed: true, by: wanted, since: same && grid.cells.length > 0 && index }, signal: reading });
    const packed = new Uint8Array(await response.arrayBuffer());
    [by, index] = [wanted, response.headers.get('X-Sheaf-Index') ?? ''];
    draw(unpack(packed, grid.cells));
    canvas.ariaLabel = `${counted(grid.cells.length, 'partition')} by ${by || 'state'}. The arrow keys choose one, with Shift several, and Enter shows them.`;
    return undefined;
  });
  colouring.onchange = () => {
    remember({ by: colouring.value });
    again();
  };
  window.addEventListener('resize', () => draw(), { signal });
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', () => draw(), { signal });
  return { element: h('div', {}, h('div', { class: 'tools' }, colouring, pointer), problem, canvas, legend), grid };
}
