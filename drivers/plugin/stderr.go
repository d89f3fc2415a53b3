package plugin

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// tailLen is how many bytes of a dead process's stderr its error quotes.
const tailLen = 2 << 10

// firstLineError removes go-plugin's advice to authors of plugins, which spans several lines.
func firstLineError(err error) error {
	first, _, _ := strings.Cut(err.Error(), "\n")
	return errors.New(strings.ToLower(first[:1]) + first[1:])
}

// tailBuffer keeps the end of the bytes written to it.
type tailBuffer struct {
	mu  sync.Mutex
	buf []byte
}

func (t *tailBuffer) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf = append(t.buf, b...)
	if excess := len(t.buf) - tailLen; excess > 0 {
		t.buf = append(t.buf[:0], t.buf[excess:]...)
	}
	return len(b), nil
}

// quoted returns the lines that are not log records, as ", stderr: …", or "".
func (t *tailBuffer) quoted() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var lines []string
	for line := range bytes.Lines(t.buf) {
		line = bytes.TrimSpace(line)
		if len(line) > 0 && line[0] != '{' {
			lines = append(lines, string(line))
		}
	}
	if len(lines) == 0 {
		return ""
	}
	return fmt.Sprintf(", stderr: %q", strings.Join(lines, "\n"))
}
