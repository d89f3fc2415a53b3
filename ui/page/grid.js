// Draws all partitions of a run, however many there are: a few pixels each, or several in a square.

/** A square of several partitions shows the state that matters most. Indexes are states, from pending to reused. */
const weight = [1, 2, 5, 0, 9, 6, 0];
/** The shapes in large squares, by state, for people who cannot tell the colours apart. */
const marks = ['', '', '▸', '✓', '✕', '⊘', '↺'];
const failed = 4;
/** Sides of a square, and the height of the grid, in pixels. */
const minSide = 3, minMarkedSide = 12, maxSide = 24, maxHeight = 420;

/** @typedef {{ first: number, last: number }} Span */

export class Grid {
  /**
   * @param {HTMLCanvasElement} canvas
   * @param {(span: Span) => void} onHover Called with the partitions under the pointer or the cursor.
   * @param {(span: Span) => void} onSelect Called with the partitions that somebody clicked or dragged over.
   */
  constructor(canvas, onHover, onSelect) {
    this.canvas = canvas;
    /** @type {Uint8Array} */
    this.cells = new Uint8Array(0);
    /** @type {string[]} */
    this.colours = [];
    this.byState = true;
    /** @type {Span[]} */
    this.selected = [];
    this.columns = 1;
    this.side = 1;
    this.perSquare = 1; // partitions in a square
    this.picture = document.createElement('canvas'); // without the selection

    let anchor = -1, cursor = -1, dragging = false;
    const moveCursor = (/** @type {number} */ to, /** @type {boolean} */ keepAnchor) => {
      cursor = Math.min(Math.max(0, to), this.squares() - 1);
      if (!keepAnchor || anchor < 0) anchor = cursor;
      this.select([this.span(anchor, cursor)]);
      onHover(this.selected[0]);
    };
    canvas.onpointerdown = (e) => {
      if (e.button || this.squareAt(e) >= this.squares()) return;
      dragging = true;
      canvas.setPointerCapture(e.pointerId);
      moveCursor(this.squareAt(e), e.shiftKey);
    };
    canvas.onpointermove = (e) => {
      const square = this.squareAt(e);
      if (dragging) moveCursor(square, true); else if (square < this.squares()) onHover(this.span(square, square));
    };
    canvas.onpointerup = () => {
      if (dragging) onSelect(this.selected[0]);
      dragging = false;
    };
    canvas.onpointercancel = () => { dragging = false; };
    canvas.onkeydown = (e) => {
      const step = { ArrowRight: 1, ArrowLeft: -1, ArrowDown: this.columns, ArrowUp: -this.columns, Home: -Infinity, End: Infinity }[e.key];
      if (e.key === 'Enter' && this.selected.length) onSelect(this.selected[0]);
      else if (step && this.cells.length) moveCursor(cursor + step, e.shiftKey);
      else return;
      e.preventDefault();
    };
  }

  squares() { return Math.ceil(this.cells.length / this.perSquare); }

  /** @param {PointerEvent} e */
  squareAt(e) {
    const box = this.canvas.getBoundingClientRect();
    const x = Math.min(Math.max(0, Math.floor((e.clientX - box.left) / this.side)), this.columns - 1);
    return Math.max(0, Math.floor((e.clientY - box.top) / this.side)) * this.columns + x;
  }

  /** The partitions from one square to another. @param {number} a @param {number} b */
  span(a, b) { return { first: Math.min(a, b) * this.perSquare, last: Math.min((Math.max(a, b) + 1) * this.perSquare, this.cells.length) - 1 }; }

  /** @param {Uint8Array} cells @param {string[]} colours By value. @param {boolean} byState */
  set(cells, colours, byState) {
    Object.assign(this, { cells, colours, byState });
    const width = this.canvas.clientWidth, height = Math.max(200, Math.min(maxHeight, window.innerHeight * 0.5));
    if (!width) return;
    const capacity = (/** @type {number} */ side) => Math.max(1, Math.floor(width / side)) * Math.floor(height / side);
    for (this.side = maxSide; this.side > minSide && capacity(this.side) < cells.length;) this.side--;
    this.columns = Math.max(1, Math.floor(width / this.side));
    this.perSquare = Math.max(1, Math.ceil(cells.length / capacity(this.side)));
    const used = Math.max(1, Math.ceil(this.squares() / this.columns)) * this.side;
    this.canvas.style.height = used + 'px';
    for (const canvas of [this.canvas, this.picture]) {
      canvas.width = width * devicePixelRatio;
      canvas.height = used * devicePixelRatio;
    }
    this.paint();
    this.select(this.selected);
  }

  paint() {
    const ctx = context2d(this.picture), { side, columns } = this, style = getComputedStyle(this.canvas);
    const inner = side > 5 ? side - 1 : side;
    /** Squares of one colour are drawn together. @type {number[][]} */
    const byValue = [];
    for (let i = 0; i < this.squares(); i++) (byValue[this.valueOf(i)] ??= []).push(i);
    Object.assign(ctx, { font: `bold ${side - 6}px system-ui`, textAlign: 'center', textBaseline: 'middle' });
    byValue.forEach((squares, value) => {
      ctx.fillStyle = this.colours[value];
      for (const i of squares) ctx.fillRect(i % columns * side, Math.floor(i / columns) * side, inner, inner);
      if (!this.byState || side < minMarkedSide) return;
      ctx.fillStyle = style.getPropertyValue('--ground');
      for (const i of squares) ctx.fillText(marks[value], i % columns * side + inner / 2, Math.floor(i / columns) * side + inner / 2 + 1);
    });
    if (!this.byState || side >= minMarkedSide) return;
    ctx.strokeStyle = style.color; // small squares have no space for a cross, so failed ones get a frame
    for (const i of byValue[failed] ?? []) ctx.strokeRect(i % columns * side - 0.5, Math.floor(i / columns) * side - 0.5, inner + 1, inner + 1);
  }

  /** Fades all squares but those of the given partitions. @param {Span[]} spans */
  select(spans) {
    this.selected = spans;
    const ctx = context2d(this.canvas), { side, columns, picture } = this;
    const bounds = /** @type {const} */ ([0, 0, picture.width / devicePixelRatio, picture.height / devicePixelRatio]);
    ctx.clearRect(...bounds);
    ctx.save();
    if (spans.length) {
      ctx.globalAlpha = 0.3;
      ctx.drawImage(picture, ...bounds);
      ctx.globalAlpha = 1;
      ctx.beginPath();
      for (const span of spans) {
        const first = Math.floor(span.first / this.perSquare), last = Math.min(Math.floor(span.last / this.perSquare), this.squares() - 1);
        for (let row = Math.floor(first / columns); row <= Math.floor(last / columns); row++) {
          const a = Math.max(first - row * columns, 0), b = Math.min(last - row * columns, columns - 1);
          ctx.rect(a * side, row * side, (b - a + 1) * side, side);
        }
      }
      ctx.clip();
    }
    ctx.drawImage(picture, ...bounds);
    ctx.restore();
  }

  /** The value that a square shows. @param {number} i */
  valueOf(i) {
    const { cells, byState } = this, from = i * this.perSquare, to = Math.min(from + this.perSquare, cells.length);
    let best = cells[from];
    for (let k = from + 1; k < to; k++) {
      if (byState ? weight[cells[k]] > weight[best] : cells[k] > best) best = cells[k];
    }
    return best;
  }
}

/** @param {HTMLCanvasElement} canvas */
function context2d(canvas) {
  const ctx = /** @type {CanvasRenderingContext2D} */ (canvas.getContext('2d'));
  ctx.setTransform(devicePixelRatio, 0, 0, devicePixelRatio, 0, 0);
  return ctx;
}
