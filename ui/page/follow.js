// Keeps a view up to date.
import { show } from './element.js';
import { problemText } from './problem.js';
import { Refusal } from './request.js';

/** Milliseconds between two reads, and the most after failures. */
const usualPause = 2000, longestPause = 15_000;

/** Has every part of the page read its data now, as after an action. */
export function refresh() { document.dispatchEvent(new Event('refresh')); }

document.addEventListener('visibilitychange', refresh);

/**
 * Calls load again and again while somebody can see the page, until the signal ends or the agent refuses it for good.
 * @param {AbortSignal} signal
 * @param {Element} problems Shows why it fails, until it works again.
 * @param {(signal: AbortSignal) => Promise<number | void>} load May return the milliseconds until the next call.
 * @returns {() => void} Starts over at once, for a changed question. The answer to the old one is dropped.
 */
export function follow(signal, problems, load) {
  let reading = new AbortController(), timer = 0, failures = 0;
  const stop = () => {
    reading.abort();
    clearTimeout(timer);
  };
  async function step() {
    stop();
    if (signal.aborted || document.hidden) return;
    reading = new AbortController();
    const own = reading.signal;
    let pause;
    try {
      pause = await load(own) ?? usualPause;
      if (own.aborted) return;
      failures = 0;
      show(problems);
    } catch (problem) {
      if (own.aborted) return;
      show(problems, problemText(problem));
      if (problem instanceof Refusal && problem.status < 429) return;
      pause = Math.min(500 * 2 ** ++failures, longestPause);
    }
    if (pause < Infinity) timer = window.setTimeout(step, pause);
  }
  signal.addEventListener('abort', stop);
  document.addEventListener('refresh', step, { signal });
  queueMicrotask(step); // after the view has been set up
  return step;
}
