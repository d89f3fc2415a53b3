// Polls the agent to keep a view up to date.
import { show } from './element.js';
import { problemText } from './problem.js';
import { APIError } from './request.js';

/** Milliseconds between two reads, and the maximum backoff after failures. */
const pollInterval = 2000, maxBackoff = 5000;

/** Has every part of the page read its data now, as after an action. */
export function refresh() { document.dispatchEvent(new Event('refresh')); }

document.addEventListener('visibilitychange', refresh);

/**
 * Calls load repeatedly while the page is visible, until the signal aborts or the agent rejects the request or the token. What does not
 * exist yet may come.
 * @param {AbortSignal} signal
 * @param {Element} problems Shows the error until a call succeeds.
 * @param {(signal: AbortSignal) => Promise<number | void>} load May return the milliseconds until the next call.
 * @returns {() => void} Reloads immediately, for a changed query. The response to the old one is dropped.
 */
export function poll(signal, problems, load) {
  let pollSignal = new AbortController(), timer = 0, failures = 0;
  const stop = () => {
    pollSignal.abort();
    clearTimeout(timer);
  };
  async function step() {
    stop();
    if (signal.aborted || document.hidden) return;
    pollSignal = new AbortController();
    const requestSignal = pollSignal.signal;
    let delay;
    try {
      delay = await load(requestSignal) ?? pollInterval;
      if (requestSignal.aborted) return;
      failures = 0;
      show(problems);
    } catch (problem) {
      if (requestSignal.aborted) return;
      show(problems, problemText(problem));
      if (problem instanceof APIError && [400, 401, 403].includes(problem.status)) return;
      delay = Math.min(500 * 2 ** ++failures, maxBackoff);
    }
    if (delay < Infinity) timer = window.setTimeout(step, delay);
  }
  signal.addEventListener('abort', stop);
  document.addEventListener('refresh', step, { signal });
  queueMicrotask(step); // after the view has been set up
  return step;
}
