// Writes numbers, times and states for people.

const whole = new Intl.NumberFormat('en-US');
const moment = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
const short = new Intl.DateTimeFormat(undefined, { weekday: 'short', hour: '2-digit', minute: '2-digit' });

/** @param {number} n */
export function number(n) { return whole.format(n); }

/** @param {number} n @param {string} one @param {string} [many] */
export function counted(n, one, many = one + 's') { return number(n) + ' ' + (n === 1 ? one : many); }

/** @param {number} bytes */
export function size(bytes) {
  if (bytes < 1024) return counted(bytes, 'byte');
  const units = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let n = bytes / 1024, unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return (n < 10 ? n.toFixed(1) : Math.round(n)) + ' ' + units[unit];
}

/** The number of bytes in text such as "512MiB". @param {string} text */
export function bytesIn(text) {
  const unit = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB'].indexOf(text.replace(/^[\d.]+/, '')) + 1;
  return Number.parseFloat(text) * 1024 ** unit;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms < 1000) return Math.max(0, Math.round(ms)) + ' ms';
  const s = ms / 1000;
  if (s < 60) return (s < 10 ? s.toFixed(1) : Math.floor(s)) + ' s';
  if (s < 3600) return Math.floor(s / 60) + ' min ' + Math.floor(s % 60) + ' s';
  if (s < 86400) return Math.floor(s / 3600) + ' h ' + Math.floor(s % 3600 / 60) + ' min';
  return Math.floor(s / 86400) + ' d ' + Math.floor(s % 86400 / 3600) + ' h';
}

/** @param {string} time */
export function exactly(time) { return moment.format(new Date(time)); }

/** Names a time as people think of it: "5 min ago", "in 2 h", "Mon 02:30". @param {string} time @param {number} [now] */
export function when(time, now = Date.now()) {
  const at = new Date(time), away = at.getTime() - now;
  const far = Math.abs(away);
  if (far > 7 * 86400e3) return at.toLocaleDateString(undefined, { dateStyle: 'medium' });
  if (far > 20 * 3600e3) return short.format(at);
  const span = far < 60e3 ? Math.round(far / 1000) + ' s' : far < 3600e3 ? Math.round(far / 60e3) + ' min' : Math.round(far / 3600e3) + ' h';
  return away > 0 ? 'in ' + span : span + ' ago';
}

/** A shape for each state, so that colours are never the only difference. @type {Record<string, string>} */
export const shapes = {
  pending: '○', assigned: '◔', splitting: '◔', running: '▶', reducing: '▶', merging: '▶', succeeded: '✓', failed: '✕', cancelled: '⊘', reused: '↺',
  ready: '✓', down: '✕', paused: '‖',
};

/** Whether a run has ended. @param {string} status */
export function over(status) { return status === 'succeeded' || status === 'failed' || status === 'cancelled'; }

/** The ranges in text such as "3,7-9". @param {string} ranges */
export function spansOf(ranges) {
  return ranges.split(',').filter(Boolean).map((range) => {
    const [first, last = first] = range.split('-').map(Number);
    return { first, last };
  });
}

/** The number of partitions in text such as "3,7-9". @param {string} ranges */
export function countOf(ranges) { return spansOf(ranges).reduce((n, s) => n + s.last - s.first + 1, 0); }

/** @param {Record<string, string>} row */
export function rowText(row) { return oneLine(Object.entries(row).map(([k, v]) => `${k}=${v}`).join(' ')); }

/** Spells out control characters, and those that turn the text around them backwards. Tabs and line ends stay. @param {string} text */
export function visible(text) {
  return text.replace(/(?![\t\n]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (c) => {
    const code = c.charCodeAt(0).toString(16);
    return code.length > 2 ? '\\u' + code : '\\x' + code.padStart(2, '0');
  });
}

/** Spells out the tabs and line ends of a name. @param {string} name */
export function oneLine(name) { return name.replaceAll('\n', '\\n').replaceAll('\t', '\\t'); }
