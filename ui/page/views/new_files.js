// The files that go with a jobspec, and the form that has them.
import { shellQuote } from '../command.js';
import { h, show } from '../element.js';
import { address } from '../request.js';
import { oneLine, pluralize, size } from '../format.js';

/** The limit of a form in bytes, and how many names are listed. */
const maxFormBytes = 8 << 20, maxListed = 20;

/** By their paths. They stay when the view is left. @type {Map<string, File>} */
const chosen = new Map();

export function forgetFiles() { chosen.clear(); }

/** @param {string[]} names */
export function nameList(names) { return names.slice(0, maxListed).map(oneLine).join(', ') + (names.length > maxListed ? ', …' : ''); }

/** Lets the user choose files and folders. A single jobspec among them goes to the editor. @param {(hcl: string) => void} onJobspec */
export function fileChooser(onJobspec) {
  const list = h('p', { class: 'tools' });
  function draw() {
    show(list, chosen.size > 0 && [h('span', { class: 'quiet' }, `${pluralize(chosen.size, 'file')} chosen: ${nameList([...chosen.keys()])}`),
      h('button', { onclick: () => { forgetFiles(); draw(); } }, 'Remove them')]);
  }

  /** @param {{ target: HTMLInputElement }} event */
  async function onchange({ target }) {
    const files = [...target.files ?? []].map((file) => ({ file, path: file.webkitRelativePath.replace(/^[^/]*\//, '') || file.name }))
      .filter(({ file, path }) => !file.webkitRelativePath || !/(^|\/)\./.test(path)); // as in a shell, a folder leaves out its hidden files
    const jobspecs = files.filter(({ path }) => /^[^/]*\.hcl$/.test(path)), jobspec = jobspecs.length === 1 ? jobspecs[0] : undefined;
    for (const x of files) if (x !== jobspec) chosen.set(x.path, x.file);
    if (jobspec) onJobspec(await jobspec.file.slice(0, maxFormBytes).text());
    target.value = ''; // so that choosing the same file again counts
    draw();
  }
  draw();
  return { draw, element: h('div', {}, h('div', { class: 'tools' }, h('label', {}, 'Scripts, other files, or an .hcl file', h('input', { type: 'file', multiple: true, onchange })),
    h('label', {}, 'Or their folder', h('input', { type: 'file', webkitdirectory: true, onchange }))), list) };
}

/** Reads the chosen files into a form. @param {string} hcl */
export async function toForm(hcl) {
  const bytes = [...chosen.values()].reduce((sum, file) => sum + file.size, 0), form = new FormData();
  if (bytes > maxFormBytes) throw new Error(`The files have ${size(bytes)}, and a form takes at most ${size(maxFormBytes)}. Make the large ones an input.`);
  form.append('jobspec', hcl);
  for (const [path, file] of chosen) {
    const content = await file.arrayBuffer().catch(() => { throw new Error(`${path} has changed on your disk. Choose the file again.`); });
    form.append('file', new Blob([content]), path);
  }
  return form;
}

/** Returns the command that sends a form from the folder of its files. @param {FormData} form @param {string} hcl @param {import('../request.js').Query} query */
export function curlLine(form, hcl, query) {
  const quoted = (/** @type {string} */ path) => '"' + path.replace(/["\\]/g, '\\$&') + '"';
  const files = /** @type {File[]} */ (form.getAll('file')).flatMap(({ name }) => ['-F', `file=@${quoted(name)};filename=${quoted(name)}`]);
  return 'curl -fsS -X PUT -H "X-Sheaf-Token: $SHEAF_TOKEN" ${SHEAF_CACERT:+--cacert "$SHEAF_CACERT"} '
    + ['--form-string', 'jobspec=' + hcl, ...files, '--form-string', 'id=' + form.get('id'), location.origin + address('/jobs', query)].map(shellQuote).join(' ');
}
