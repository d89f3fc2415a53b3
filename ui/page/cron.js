// Puts cron expressions into words.

const weekdays = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday', 'Sunday'];
const months = ['', 'January', 'February', 'March', 'April', 'May', 'June', 'July', 'August', 'September', 'October', 'November', 'December'];
const shorthands = new Map([['@hourly', '0 * * * *'], ['@daily', '0 0 * * *'], ['@weekly', '0 0 * * 0'], ['@monthly', '0 0 1 * *'], ['@yearly', '0 0 1 1 *']]);
const conjunction = new Intl.ListFormat('en-GB');
/** More times of day than these are not listed one by one. */
const maxTimes = 6;

/** Names the values and ranges of a field. It returns "" for a field with steps. @param {string} field @param {string[]} [names] */
function list(field, names = []) {
  const name = (/** @type {string} */ value) => names[Number(value)] || names.find((n) => n.toLowerCase().startsWith(value)) || value;
  return /[*/?]/.test(field) ? '' : conjunction.format(field.split(',').map((range) => range.split('-').map(name).join(' to ')));
}

/** @param {string} minute @param {string} hour */
function timeWords(minute, hour) {
  const clock = (/** @type {string} */ h, /** @type {string} */ m) => h.padStart(2, '0') + ':' + m.padStart(2, '0');
  /** Steps restart with each hour or day, so only divisors are even. @param {string} field @param {string} unit @param {number} period */
  const every = (field, unit, period) => field === '*' ? 'every ' + unit : /^\*\/\d+$/.test(field) && period % Number(field.slice(2)) === 0 ? `every ${field.slice(2)} ${unit}s` : '';
  const times = /^[\d,]+$/.test(minute + hour) ? hour.split(',').flatMap((h) => minute.split(',').map((m) => clock(h, m))) : [];
  if (times.length && times.length <= maxTimes) return 'at ' + conjunction.format(times);
  const minutes = every(minute, 'minute', 60), hours = every(hour, 'hour', 24), range = /^(\d+)-(\d+)$/.exec(hour);
  if (minutes) return hour === '*' ? minutes : range ? `${minutes} from ${clock(range[1], '0')} to ${clock(range[2], '59')}` : '';
  if (!/^\d+$/.test(minute)) return '';
  if (range) return `every hour from ${clock(range[1], minute)} to ${clock(range[2], minute)}`;
  return hours && hours + (Number(minute) ? ` at minute ${minute}` : '');
}

/** Returns a schedule in words, or the expression itself where words would not be exact. @param {string} cron */
export function cronWords(cron) {
  const [minute, hour, day, month, weekday] = (shorthands.get(cron) ?? cron).toLowerCase().trim().split(/\s+/);
  if (!weekday) return cron;
  const time = timeWords(minute, hour), inMonths = list(month, months), onWeekdays = list(weekday, weekdays);
  const onDays = day === 'l' ? 'the last day' : !day.includes('l') && list(day) && 'day ' + list(day);
  if (!time || day !== '*' && !onDays || month !== '*' && !inMonths || weekday !== '*' && !onWeekdays) return cron;
  const days = [onDays && `on ${onDays} of ${inMonths || 'each month'}`, onWeekdays && 'on ' + onWeekdays + (inMonths && ' in ' + inMonths)].filter(Boolean).join(', and ');
  return `${time} ${days || (time.startsWith('at') ? 'every day' : '') + (inMonths && ' in ' + inMonths)}`.replace(/ +/g, ' ').trim();
}
