package stall

import (
	"io"
	"sync"
	"time"
)

// suspendedAfter is how late a timer must be to show that this process was suspended, as by Ctrl-Z. The peer's data may be waiting then.
const suspendedAfter = time.Second

// watchdog calls expire if it is started and not stopped within the limit.
type watchdog struct {
	limit  time.Duration
	expire func()

	mu     sync.Mutex
	timer  *time.Timer
	due    time.Time // zero while it is stopped
	closed bool
}

func (w *watchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.closed {
		w.arm()
	}
}

// arm sets the timer. w.mu is held.
func (w *watchdog) arm() {
	w.due = time.Now().Add(w.limit)
	if w.timer == nil {
		w.timer = time.AfterFunc(w.limit, w.fire)
	} else {
		w.timer.Reset(w.limit)
	}
}

func (w *watchdog) fire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch late := time.Since(w.due); {
	case w.due.IsZero() || late < 0: // it was stopped meanwhile
	case late > suspendedAfter:
		w.arm()
	default:
		go w.expire()
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = time.Time{}
	if w.timer != nil {
		w.timer.Stop()
	}
}

// close stops the watchdog permanently: a transport may still read the request's body after the response has begun.
func (w *watchdog) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.stop()
}

// Reader returns a reader of r that calls expire if a read has waited for limit. expire must end that read.
func Reader(r io.Reader, limit time.Duration, expire func()) io.Reader {
	return reader{r, &watchdog{limit: limit, expire: expire}}
}

type reader struct {
	io.Reader
	watchdog *watchdog
}

func (r reader) Read(p []byte) (int, error) {
	r.watchdog.start()
	defer r.watchdog.stop()
	return r.Reader.Read(p)
}
