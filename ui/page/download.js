// Reads bytes from the agent, and saves them as files. A plain link cannot carry the token.
import { toast } from './dialog.js';
import { h } from './element.js';
import { size } from './format.js';

/** The largest download, in bytes: it passes through the browser's memory. */
export const maxDownloadBytes = 256 << 20;

/** Reads the beginning of a response. @param {Response} response @param {number} limit @param {(bytes: number) => void} [progress] */
export async function firstBytes(response, limit, progress) {
  const reader = response.body?.getReader(), chunks = [];
  for (let bytes = 0; reader && bytes < limit;) {
    const { value, done } = await reader.read();
    if (done) break;
    chunks.push(value);
    bytes += value.length;
    progress?.(bytes);
  }
  await reader?.cancel();
  return new Blob(chunks).slice(0, limit, 'application/octet-stream'); // without a type, a browser might render it as a page
}

/**
 * A button that saves a response as a file, and shows its progress. The download continues if the button goes away.
 * @param {() => string} name @param {() => Promise<Response>} request @param {(problem: unknown) => void} onError
 */
export function downloadButton(name, request, onError, text = 'Download') {
  const button = h('button', {}, text);
  button.onclick = async () => {
    if (button.ariaBusy) return;
    button.ariaBusy = 'true';
    try {
      const download = name();
      const blob = await firstBytes(await request(), maxDownloadBytes + 1, (bytes) => { button.textContent = size(bytes) + '…'; });
      if (blob.size > maxDownloadBytes) throw new Error(`The page downloads at most ${size(maxDownloadBytes)}. Use the command instead.`);
      const href = URL.createObjectURL(blob);
      h('a', { href, download }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
    } catch (problem) {
      if (button.isConnected) onError(problem); else toast('The download has failed: ' + /** @type {Error} */ (problem).message);
    }
    button.textContent = text;
    button.ariaBusy = null;
  };
  return button;
}
