// A proxy between the browser and the agent at PAGE, which it replaces. Import it before browser.mjs.
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { buffer } from 'node:stream/consumers';

const { hostname, port } = new URL(process.env.SERVER = process.env.PAGE);

/**
 * In the mode "down" it cuts all connections, and in "frozen" it holds them. In "lossy" it cuts them after a change, and in "dry" it
 * rejects changes. It records those of these two.
 */
export const proxy = { mode: '', changes: [] };

const isChange = ({ method, url }) => method !== 'GET' && !/\/(parse|plan|preview|check|backfill)(\?|$)/.test(url);

const server = createServer(async (from, to) => {
  const { method, url, headers } = from, body = await buffer(from), mode = proxy.mode;
  while (proxy.mode === 'frozen') await new Promise((resolve) => { setTimeout(resolve, 100); });
  const isRecorded = isChange(from) && (mode === 'lossy' || mode === 'dry');
  if (isRecorded) proxy.changes.push({ method, url, type: headers['content-type'] ?? '', body });
  if (mode === 'down') return to.destroy();
  if (isRecorded && mode === 'dry') return to.writeHead(403).end();
  const forwarded = request({ hostname, port, method, path: url, headers, agent: false }, (reply) => {
    if (isRecorded) return to.destroy();
    to.writeHead(reply.statusCode, reply.headers).flushHeaders();
    return reply.on('error', () => to.destroy()).pipe(to);
  });
  to.on('close', () => forwarded.destroy());
  return forwarded.on('error', () => to.destroy()).end(body);
}).listen(0, '127.0.0.1');
await once(server, 'listening');
process.env.PAGE = `http://127.0.0.1:${server.address().port}`;
