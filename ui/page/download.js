// Reads bytes from the agent, and saves them as files. A plain link cannot carry the token.
import { h } from './element.js';
import { size } from './words.js';

/** The largest download, in bytes: it passes through the browser's memory. */
export const largestDownload = 256 << 20;

/** Reads the beginning of a response. @param {Response} response @param {number} most @param {(bytes: number) => void} [progress] */
export async function firstBytes(response, most, progress) {
  const reader = response.body?.getReader(), pieces = [];
  for (let bytes = 0; reader && bytes < most;) {
    const { value, done } = await reader.read();
    if (done) break;
    pieces.push(value);
    bytes += value.length;
    progress?.(bytes);
  }
  await reader?.cancel();
  return new Blob(pieces).slice(0, most, 'application/octet-stream'); // without a type, a browser might take it for a page
}

/**
 * A button that saves a response as a file, and shows its progress.
 * @param {() => string} name @param {() => Promise<Response>} request @param {(problem: unknown) => void} failed
 */
export function downloadButton(name, request, failed) {
  const button = h('button', {}, 'Download');
  button.onclick = async () => {
    if (button.ariaBusy) return;
    button.ariaBusy = 'true';
    try {
      const download = name();
      const blob = await firstBytes(await request(), largestDownload + 1, (bytes) => { button.textContent = size(bytes) + '…'; });
      if (blob.size > largestDownload) throw new Error(`The page downloads at most ${size(largestDownload)}. Use the command instead.`);
      const href = URL.createObjectURL(blob);
      h('a', { href, download }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
    } catch (problem) {
      failed(problem);
    }
    button.textContent = 'Download';
    button.ariaBusy = null;
  };
  return button;
}
