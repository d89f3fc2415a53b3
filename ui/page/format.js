// Formats numbers, times and states for display.

const integerFormat = new Intl.NumberFormat('en-US');
const fullTimeFormat = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
const shortTimeFormat = new Intl.DateTimeFormat(undefined, { weekday: 'short', hour: '2-digit', minute: '2-digit' });

/** @param {number} n */
export function number(n) { return integerFormat.format(n); }

/** @param {number} n @param {string} one @param {string} [many] */
export function pluralize(n, one, many = one + 's') { return number(n) + ' ' + (n === 1 ? one : many); }

/** @param {number} bytes */
export function size(bytes) {
  if (bytes < 1024) return pluralize(bytes, 'byte');
  const units = ['KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let n = bytes / 1024, unit = 0;
  for (; n >= 1024 && unit < units.length - 1; unit++) n /= 1024;
  return (n < 10 ? n.toFixed(1) : Math.round(n)) + ' ' + units[unit];
}

/** The number of bytes in text such as "512MiB". @param {string} text */
export function parseBytes(text) {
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
export function fullTime(time) { return fullTimeFormat.format(new Date(time)); }

/** Formats a time relative to now: "5 min ago", "in 2 h", "Mon 02:30". @param {string} time @param {number} [now] */
export function relativeTime(time, now = Date.now()) {
  const date = new Date(time), delta = date.getTime() - now;
  const distance = Math.abs(delta);
  if (distance > 7 * 86400e3) return date.toLocaleDateString(undefined, { dateStyle: 'medium' });
  if (distance > 20 * 3600e3) return shortTimeFormat.format(date);
  const span = distance < 60e3 ? Math.round(distance / 1000) + ' s' : distance < 3600e3 ? Math.round(distance / 60e3) + ' min' : Math.round(distance / 3600e3) + ' h';
  return delta > 0 ? 'in ' + span : span + ' ago';
}

/** A shape for each state, so that colours are never the only difference. @type {Record<string, string>} */
export const shapes = {
  pending: '○', assigned: '◔', splitting: '◔', running: '▶', reducing: '▶', merging: '▶', succeeded: '✓', failed: '✕', cancelled: '⊘', reused: '↺',
  ready: '✓', down: '✕', paused: '‖',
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

/** @param {Record<string, string>} row */
export function rowText(row) { return oneLine(Object.entries(row).map(([k, v]) => `${k}=${v}`).join(' ')); }

/** Escapes control characters and bidirectional overrides. Tabs and line ends stay. @param {string} text */
export function escapeControl(text) {
  return text.replace(/(?![\t\n]|\r\n)[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (c) => {
    const code = c.charCodeAt(0).toString(16);
    return code.length > 2 ? '\\u' + code : '\\x' + code.padStart(2, '0');
  });
}

/** Escapes the tabs and line ends of a name. @param {string} name */
export function oneLine(name) { return name.replaceAll('\n', '\\n').replaceAll('\t', '\\t'); }
