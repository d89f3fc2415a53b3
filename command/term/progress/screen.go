package progress

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/charmbracelet/x/ansi"
)

// redrawInterval is the time between two frames.
const redrawInterval = 150 * time.Millisecond

// screen redraws some lines in place at the bottom of a terminal, while other text scrolls by above them.
type screen struct {
	terminal   io.Writer
	stop, done chan struct{}

	mu     sync.Mutex
	next   bytes.Buffer // the beginning of the next frame: what erases the last one, then the text above
	err    error        // of the last frame
	closed bool
}

// newScreen draws the result of lines until close. Each line must be narrower than the terminal.
func newScreen(terminal io.Writer, lines func() []string) *screen {
	s := &screen{terminal: terminal, stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		for tick := time.Tick(redrawInterval); ; {
			select {
			case <-s.stop:
				return
			case <-tick:
				frame := lines()
				s.mu.Lock()
				s.draw(frame)
				s.mu.Unlock()
			}
		}
	}()
	return s
}

// draw writes a frame in one piece, so that it does not flicker. The caller must hold s.mu.
func (s *screen) draw(lines []string) {
	for _, line := range lines {
		s.next.WriteString(line + "\n")
	}
	_, s.err = s.next.WriteTo(s.terminal)
	s.next.Reset()
	if len(lines) > 0 { // an echoed ^C moves the cursor away from the first column
		s.next.WriteString("\r" + ansi.CursorUp(len(lines)) + ansi.EraseScreenBelow)
	}
}

// writeAbove writes whole lines with the next frame. Once the screen is closed, it writes them to w, which is the same terminal.
func (s *screen) writeAbove(w io.Writer, lines string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_, err := io.WriteString(w, lines)
		return err
	}
	s.next.WriteString(lines)
	return s.err
}

// close erases the lines, and leaves all text that was written above them.
func (s *screen) close() {
	close(s.stop)
	<-s.done
	s.mu.Lock()
	defer s.mu.Unlock()
	s.draw(nil)
	s.closed = true
}
