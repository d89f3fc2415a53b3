// The outputs of a run that has ended without a merge.
import { downloadButton } from '../download.js';
import { h } from '../element.js';
import { lines, read, runPath, send } from '../request.js';
import { isTerminal, number, oneLine, size } from '../format.js';

/** How many partitions a page has, and how many files of each. */
const perPage = 50, maxFiles = 100;

/** Whether a run has only the outputs of single partitions. @param {import('../types').Summary} run */
export function isPartial({ status, result_sha: merged, partitions, job }) {
  return isTerminal(status) && !merged && partitions.succeeded + partitions.reused > 0 && Boolean(job?.outputs?.length);
}

/**
 * Returns a row for each file of a page of the finished partitions.
 * @param {{ id: string }} run @param {string} token @param {(problem: unknown) => void} onError @param {AbortSignal} signal
 */
export async function partialFiles(run, token, onError, signal) {
  const { data, next } = await read(runPath(run, 'partitions'), { filter: 'state == "succeeded" || state == "reused"', per_page: perPage, next_token: token }, signal);
  const partitions = /** @type {import('../types').Partition[]} */ (data).map((p) => p.index).join(','), rows = [];
  for await (const { partition, files = [] } of lines(await send('GET', runPath(run, 'records'), { query: { partitions }, signal }))) {
    for (const { output, path, size: bytes, link } of files.slice(0, maxFiles)) {
      const name = `${output}/${partition}/${path}`, request = () => send('GET', runPath(run, 'file'), { query: { partition, output, path } });
      rows.push(h('tr', { 'data-key': name }, h('td', {}, oneLine(name)),
        h('td', {}, link ? '→ ' + oneLine(link) : [size(bytes) + ' ', downloadButton(() => path.split('/').at(-1), request, onError)])));
    }
    if (files.length > maxFiles) rows.push(h('tr', {}, h('td', { colspan: 2, class: 'quiet' }, `The command gets ${number(files.length - maxFiles)} more files of partition ${partition}.`)));
  }
  return { rows, next };
}
