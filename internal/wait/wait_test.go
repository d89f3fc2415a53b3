package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := Sleep(ctx, time.Second); err != nil {
			t.Errorf("before the deadline: got %v, want nil", err)
		}
		if err := Sleep(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("past the deadline: got %v, want %v", err, context.DeadlineExceeded)
		}
	})
}

func TestNotifyCoalesces(t *testing.T) {
	ch := make(chan struct{}, 1)
	Notify(ch)
	Notify(ch)
	if len(ch) != 1 {
		t.Errorf("got %d notifications, want 1", len(ch))
	}
}

func TestBackoff(t *testing.T) {
	for retry, want := range map[int]time.Duration{
		-1: time.Second, 0: time.Second, 1: 2 * time.Second, 5: 32 * time.Second, 6: time.Minute, 63: time.Minute, 1000: time.Minute,
	} {
		if got := Backoff(time.Second, time.Minute, retry); got != want {
			t.Errorf("retry %d: got %v, want %v", retry, got, want)
		}
	}
}
