package store

import (
	"errors"
	"testing"
	"time"
)

// TestSecondRecordOfAnAttempt: after a restore, a second execution was committed, and the store served the logs of the first.
func TestSecondRecordOfAnAttempt(t *testing.T) {
	s, err := Open(t.TempDir(), Options{})
	must(t, err)
	defer s.Close()
	r, first := run(t, s), record(0, 1)
	add(t, r, first, "first", "")
	must(t, s.Sync())
	must(t, r.Append(first, nil))
	second := first
	second.Started = first.Started.Add(time.Second)
	if err := r.Append(second, nil); !errors.Is(err, ErrOtherExecution) {
		t.Errorf("got %v, want %v", err, ErrOtherExecution)
	}
}
