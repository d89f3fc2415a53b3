package background

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestWait(t *testing.T) {
	process := fmt.Sprintf("its background process %d, ", os.Getpid())
	for name, c := range map[string]struct {
		timeout, elapsed     time.Duration
		hasNotice, isExpired bool
	}{
		"just begun":      {time.Hour, -time.Hour, false, false},
		"within the time": {time.Hour, time.Minute, true, false},
		"too long":        {time.Minute, time.Hour, true, true},
		"no limit":        {0, time.Hour, true, false},
	} {
		var lines []string
		w := Begin(c.timeout.Milliseconds(), func(line string) { lines = append(lines, line) })
		w.began = w.began.Add(-c.elapsed)
		if got := w.HasExpired(os.Getpid()); got != c.isExpired {
			t.Errorf("%s: got expired = %t, want %t", name, got, c.isExpired)
		}
		if c.isExpired {
			if last := lines[len(lines)-1]; !strings.Contains(last, process) || !strings.Contains(last, "await_background") {
				t.Errorf("%s: got %q, want the process and the remedy", name, last)
			}
			continue
		}
		w.HasExpired(os.Getpid())
		found := FindNotice([]byte(strings.Repeat("earlier output\n", 99) + strings.Join(lines, "")))
		if len(lines) > 1 || (found != "") != c.hasNotice || c.hasNotice && !strings.HasPrefix(found, process) {
			t.Errorf("%s: got %q and the process %q, want one notice = %t", name, lines, found, c.hasNotice)
		}
	}
}
