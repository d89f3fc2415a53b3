// Formats numbers, times and states for display.

const integerFormat = new Intl.NumberFormat('en-US');
const measureFormat = new Intl.NumberFormat('en-US', { maximumSignificantDigits: 3 });
const fullTimeFormat = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'long' });
const shortTimeFormat = new Intl.DateTimeFormat(undefined, { weekday: 'short', hour: '2-digit', minute: '2-digit' });
/** @type {Record<string, number>} */
const unitMs = { ms: 1, s: 1e3, m: 60e3, h: 3600e3, d: 86400e3 };

/** @param {number} n */
export function number(n) { return integerFormat.format(n); }

/** @param {number} n @param {string} one @param {string} [many] */
export function pluralize(n, one, many = one + 's') { return number(n) + ' ' + (n === 1 ? one : many); }

/** Formats a measure with three significant digits, or more before the point. @param {number} n */
export function amount(n) { return n >= 100 ? number(Math.round(n)) : measureFormat.format(n); }

/** Formats reserved hours. As on the command line, a tiny amount has no digits of its own. @param {number} n */
export function hours(n) { return n > 0 && n < 0.01 ? '<0.01' : amount(n); }

/** Formats a size like the command line. @param {number} bytes */
export function size(bytes) {
  if (bytes < 1024) return Math.round(bytes) + ' B';
  const units = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];
  let n = bytes / 1024, unit = 0;
  for (; n >= 1024; unit++) n /= 1024;
  return (n < 9.95 ? (Math.round(n * 10) / 10).toFixed(1) : Math.round(n)) + ' ' + units[unit];
}

/** The number of bytes in text such as "512MiB". @param {string} text */
export function parseBytes(text) {
  const unit = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'].indexOf(text.replace(/^[\d.]+/, '')) + 1;
  return Number.parseFloat(text) * 1024 ** unit;
}

/** Formats a duration like the command line: at most two units, rounded down. @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return ms < 1 ? '0s' : Math.floor(ms) + 'ms';
  if (ms < 60e3) return (ms < 10e3 ? Math.floor(ms / 100) / 10 : Math.floor(ms / 1000)) + 's';
  const [large, small] = ms < 3600e3 ? 'ms' : ms < 86400e3 ? 'hm' : 'dh', rest = Math.floor(ms % unitMs[large] / unitMs[small]);
  return Math.floor(ms / unitMs[large]) + large + (rest ? rest + small : '');
}

/** The milliseconds in text such as "1m30s". @param {string} text */
export function parseDuration(text) { return [...text.matchAll(/([\d.]+)(ms|[hms])/g)].reduce((ms, [, n, unit]) => ms + Number(n) * unitMs[unit], 0); }

/**
 * Returns the reserved core-, GiB- and device-hours.
 * @param {import('./types').UsageTotals} totals @param {import('./types').UsageTotals} [running] Is added.
 */
export function reserved(totals, running) {
  const sum = (/** @type {'millicore_ms' | 'memory_mib_ms' | 'device_ms'} */ key) => (totals[key] + (running?.[key] ?? 0)) / unitMs.h;
  return { cores: sum('millicore_ms') / 1000, memory: sum('memory_mib_ms') / 1024, devices: sum('device_ms') };
}

/** @param {string} time */
export function fullTime(time) { return fullTimeFormat.format(new Date(time)); }

/** Formats a time relative to now: "5m ago", "in 2h", "Mon 02:30". @param {string} time @param {number} [now] */
export function relativeTime(time, now = Date.now()) {
  const date = new Date(time), delta = date.getTime() - now;
  const distance = Math.abs(delta);
  if (distance > 7 * 86400e3) return date.toLocaleDateString(undefined, { dateStyle: 'medium' });
  if (distance > 20 * 3600e3) return shortTimeFormat.format(date);
  const span = duration(distance - distance % (distance < unitMs.m ? unitMs.s : unitMs.m));
  return delta > 0 ? 'in ' + span : span + ' ago';
}

/** A shape for each state, so that colours are never the only difference. @type {Record<string, string>} */
export const shapes = {
  pending: '○', assigned: '◔', splitting: '◔', running: '▶', reducing: '▶', merging: '▶', succeeded: '✓', failed: '✕', cancelled: '⊘', reused: '↺',
  ready: '✓', down: '✕', paused: '‖', stuck: '!', blocked: '!',
};

/** Whether a run has ended. @param {string} status */
export function isTerminal(status) { return status === 'succeeded' || status === 'failed' || status === 'cancelled'; }

/** The ranges in text such as "3,7-9". @param {string} ranges */
export function parseRanges(ranges) {
  return ranges.split(',').filter(Boolean).map((range) => {
    const [first, last = first] = range.split('-').map(Number);
    return { first, last };
  });
}

/** The number of partitions in text such as "3,7-9". @param {string} ranges */
export function countPartitions(ranges) { return parseRanges(ranges).reduce((n, s) => n + s.last - s.first + 1, 0); }

/** Returns the names and values of a row that the user knows. @param {import('./types').RunStub} run @param {Record<string, string>} [row] @returns {[string, string][]} */
export function rowEntries({ typed }, row = {}) {
  return typed ? Object.entries(typed.columns ?? {}).flatMap(([column, name]) => column in row ? [[name, row[column]]] : []) : Object.entries(row);
}

/** Returns how many ended attempts are not the last of their partition. @param {import('./types').Summary} run */
export function repeatedAttempts({ totals, partitions, reduce }) {
  const ofReduce = reduce ? reduce.failures + reduce.losses + Number(reduce.state === 'succeeded') : 0;
  return totals ? totals.attempts + totals.lost_attempts - partitions.succeeded - partitions.failed - ofReduce : 0;
}

/** @param {import('./types').RunStub} run @param {Record<string, string>} [row] */
export function rowText(run, row) { return oneLine(rowEntries(run, row).map(([k, v]) => `${k}=${v}`).join(' ')); }

/** Names the files of a partition by the first. @param {{ path: string, more?: number }} input */
export function filesText({ path, more }) { return oneLine(path) + (more ? ` and ${number(more)} more` : ''); }

/** Escapes control characters and bidirectional overrides. Tabs and line ends stay. @param {string} text */
export function escapeControl(text) {
  return text.replace(/(?![\t\n]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (c) => {
    const code = c.charCodeAt(0).toString(16);
    return code.length > 2 ? '\\u' + code : '\\x' + code.padStart(2, '0');
  });
}

/** Escapes the tabs and line ends of a name. @param {string} name */
export function oneLine(name) { return name.replaceAll('\n', '\\n').replaceAll('\t', '\\t'); }

/** Splits a log into lines as a terminal shows them: without colours, and with only the last state of a progress bar. @param {string} text */
export function terminalLines(text) {
  // eslint-disable-next-line no-control-regex
  const plain = text.replace(/\x1b\[[0-9;?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)/g, '').replace(/\n$/, '');
  return plain ? plain.split('\n').map((line) => line.split('\r').findLast(Boolean) ?? '') : [];
}

/** @param {import('./types').SingleCopies} c */
export function singleCopies(c) { return `1 for ${pluralize(c.outputs, 'output')}: ${oneLine(c.reason ?? '')}`; }
