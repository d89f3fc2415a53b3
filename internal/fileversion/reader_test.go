package fileversion

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestReader: a file that takes longer than any run does not keep the others unread.
func TestReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var begun []string
		r := &Reader{Read: func(ctx context.Context, path string) {
			if begun = append(begun, path); path == "endless" {
				<-ctx.Done()
			}
		}}
		r.Add("endless")
		r.Add("short")
		for _, runs := range []time.Duration{ReadDelay / 2, 2 * ReadDelay, 2 * ReadDelay} {
			r.Start()
			time.Sleep(runs)
			r.Abort()
			synctest.Wait()
		}
		finished, left := r.Counts()
		if want := []string{"endless", "short", "endless"}; !slices.Equal(begun, want) || finished != 1 || left != 1 {
			t.Errorf("got %q, %d finished and %d left; want %q, 1 and 1", begun, finished, left, want)
		}
	})
}

func TestMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var messages []string
		m, f := &Meter{OnSlow: func(cause string) { messages = append(messages, cause) }}, &File{Path: "/a"}
		for second := 1; second <= 8; second++ {
			began := time.Now()
			time.Sleep(time.Second)
			m.add(f, 1, began)
			m.add(f, 1, began) // another reader
			if want := min(1, second/5); len(messages) != want {
				t.Fatalf("got %q after %d s, want %d", messages, second, want)
			}
		}
		if !strings.Contains(messages[0], "cannot show that a file is unchanged") {
			t.Errorf("got %q, want the cause", messages[0])
		}
	})
}
