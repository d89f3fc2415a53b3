// Requests to the HTTP API of the agent that serves the page.
import { setting, token } from './session.js';

/** @typedef {import('./types').Problem} Problem */

/** An error response of the agent. */
export class APIError extends Error {
  /** @param {Partial<Problem>} problem @param {number} status */
  constructor(problem, status) {
    super(problem.detail || `the agent answered ${status}`);
    this.status = status;
    this.code = problem.code ?? '';
    this.hint = problem.hint ?? '';
    this.limit = problem.limit ?? '';
    this.field = problem.field ?? '';
  }
}

/** @typedef {Record<string, string | number | boolean | undefined | { escaped: string }>} Query */

/** Returns the path of a run, or of one of its endpoints. @param {{ id: string }} run */
export function runPath(run, endpoint = '') { return '/job/' + encodeURIComponent(run.id) + (endpoint && '/' + endpoint); }

/**
 * Returns the path of an endpoint in the region that the page shows.
 * @param {string} path Below /v1.
 * @param {Query} [query]
 */
export function address(path, query = {}) {
  const region = setting('region');
  const text = Object.entries(/** @type {Query} */ ({ namespace: setting('namespace'), ...query })).flatMap(([name, value]) => {
    if (value === undefined || value === '' || value === false) return [];
    return name + '=' + (typeof value === 'object' ? value.escaped.replace(/[&#]/g, encodeURIComponent) : encodeURIComponent(value));
  }).join('&');
  return (region ? '/v1/region/' + encodeURIComponent(region) : '/v1') + path + (text ? '?' + text : '');
}

/** How long the agent may be silent, in milliseconds. The page makes no blocking reads. */
const silenceLimit = 60_000;

/** After this many milliseconds without a response, the page says that it waits. */
const noticeDelay = 4000;
let overdue = 0;

/** Shows a notice while a response is overdue. @template T @param {Promise<T>} response */
function noticeSilence(response) {
  const count = (/** @type {number} */ change) => {
    overdue += change;
    /** @type {HTMLElement} */ (document.getElementById('silent')).hidden = overdue === 0;
  };
  let isOverdue = false;
  const timer = setTimeout(() => { isOverdue = true; count(1); }, noticeDelay);
  return response.finally(() => { if (isOverdue) count(-1); else clearTimeout(timer); });
}

/** Routes that list inputs, which may take any time without a byte. So may a log that is followed. */
const silentRoutes = /^\/(inputs\/preview|standing\/[^/]+\/start)$/;

const noAnswer = () => new APIError({ detail: 'The agent does not answer, so this page may be out of date.' }, 503);

/**
 * Like fetch, but ends when the header, or the next piece of the body, has been awaited for silenceLimit.
 * @param {string} url @param {RequestInit} init
 */
async function fetchWatched(url, init) {
  const silence = new AbortController();
  /** @template T @param {Promise<T>} promise */
  const within = (promise) => {
    const timer = setTimeout(() => silence.abort(noAnswer()), silenceLimit);
    return promise.finally(() => clearTimeout(timer));
  };
  const response = await within(noticeSilence(fetch(url, { ...init, signal: AbortSignal.any([silence.signal, init.signal ?? silence.signal]) })));
  const reader = response.status === 204 ? undefined : response.body?.getReader();
  return reader ? new Response(new ReadableStream({
    async pull(stream) {
      const { value, done } = await within(reader.read());
      if (done) stream.close();
      else stream.enqueue(value);
    },
    cancel: (reason) => reader.cancel(reason),
  }), response) : response;
}

/**
 * Sends a request, and throws an APIError unless it succeeds.
 * @param {string} method @param {string} path @param {{ query?: Query, body?: unknown, signal?: AbortSignal, headers?: Record<string, string> }} [options]
 */
export async function send(method, path, { query, body, signal, headers = {} } = {}) {
  /** @type {Record<string, string>} */
  const all = { ...headers };
  if (token()) all['X-Sheaf-Token'] = token();
  const isJSON = body !== undefined && !(body instanceof FormData);
  if (isJSON) all['Content-Type'] = 'application/json';
  const url = address(path, query), init = { method, headers: all, signal, body: isJSON ? JSON.stringify(body) : /** @type {FormData | undefined} */ (body) };
  const response = await (query?.follow || silentRoutes.test(path) ? fetch(url, init) : fetchWatched(url, init))
    .catch(() => { throw noAnswer(); });
  if (response.ok) return response;
  /** @type {Partial<Problem>} */
  let problem = {};
  try { problem = await response.json(); } catch { /* not the agent: a proxy in between */ }
  // These hints are for programs. Views repeat their reads by themselves.
  if (problem.hint?.includes('?stale') || method === 'GET' && problem.hint?.includes('may have been done')) {
    problem.hint = method === 'GET' ? 'This page may be out of date until a majority of the servers responds.' : 'Try again once a majority of the servers responds.';
  }
  throw new APIError(problem, response.status);
}

/** Parses JSON of the API, in which null is an empty list or map. Other values are left out if they are absent. @param {string} text */
function parse(text) { return JSON.parse(text, (_, value) => value ?? []); }

/**
 * Reads JSON, with its state index, the token of the next page, and the totals of a list.
 * @param {string} path @param {Query} [query] @param {AbortSignal} [signal]
 */
export async function read(path, query = {}, signal) {
  const response = await send('GET', path, { query, signal });
  const data = parse(await response.text()), header = (/** @type {string} */ name) => response.headers.get('X-Sheaf-' + name) ?? '';
  signal?.throwIfAborted();
  return { data, index: header('Index'), next: header('NextToken'), total: Number(header('Total')), troubled: Number(header('Troubled')) };
}

/** Reads a stream of JSON, one object a line. @param {Response} response */
export async function* lines(response) {
  let rest = '';
  for await (const chunk of textChunks(response)) {
    const parts = (rest + chunk).split('\n');
    rest = parts.pop() ?? '';
    for (const item of parts.filter(Boolean).map(parse)) {
      if (item.error) throw new APIError(item.error, 200);
      yield item;
    }
  }
}

/** Reads text as it arrives. @param {Response} response */
export async function* textChunks(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  while (reader) {
    const { value, done } = await reader.read();
    if (done) return;
    yield value;
  }
}

/** Returns a new ID for a run of a job. With it, a request that is repeated after a lost response creates no second run. @param {string} job */
export function newRunID(job) {
  return job.slice(0, 24) + '-' + [...crypto.getRandomValues(new Uint8Array(8))].map((b) => (b % 32).toString(32)).join('');
}
