package notify

import (
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/state"
)

// queued returns notifications with these numbers for one receiver.
func queued(secret string, numbers ...uint64) iter.Seq[*state.Notification] {
	var all []*state.Notification
	for _, n := range numbers {
		all = append(all, &state.Notification{Number: n, Namespace: "default", URLSecret: secret})
	}
	return slices.Values(all)
}

// TestRejectedNotification: a notification that its receiver always rejects must not block other jobs, and is retried with backoff.
func TestRejectedNotification(t *testing.T) {
	q := NewQueue()
	notifications := slices.Collect(queued("hook", 1, 2, 3))
	notifications[0].Job = "another"
	q.Update(slices.Values(notifications))
	attempts, delivered := 0, []uint64{}
	day := (25 * time.Hour).Milliseconds()
	for now := int64(0); now < day; {
		n, wait := q.Next(now)
		switch {
		case n == nil && wait == 0:
			now = day
		case n == nil:
			now += wait.Milliseconds()
		case n.Number == 1:
			attempts++
			q.Failed(n, &StatusError{Status: 400}, now)
		default:
			if now > time.Minute.Milliseconds() {
				t.Errorf("notification %d: got a delay of %v, want at most a minute", n.Number, time.Duration(now)*time.Millisecond)
			}
			delivered = append(delivered, n.Number)
			q.Delivered(n)
			q.Update(slices.Values(notifications)) // not yet confirmed in the log
		}
	}
	if !slices.Equal(delivered, []uint64{2, 3}) || attempts < 100 || attempts > 400 {
		t.Errorf("got %v delivered and %d attempts at the first, want [2 3] and 100 to 400", delivered, attempts)
	}
	c := q.Confirm()
	if c == nil || !slices.Equal(c.Delivered, []uint64{2, 3}) || len(c.Problems) != 2 || c.Problems[0].GaveUp || !c.Problems[1].GaveUp ||
		c.Problems[1].Problem != "it answered with status 400" {
		t.Errorf("got %v, want 2 and 3 delivered, and 1 failed and then dropped", c)
	}
	if c := q.Confirm(); c != nil {
		t.Errorf("second Confirm: got %v, want nil", c)
	}
}

// TestOneAtATime: a receiver gets one notification at a time, and one that hangs does not block the others.
func TestOneAtATime(t *testing.T) {
	q := NewQueue()
	both := func(yield func(*state.Notification) bool) {
		queued("slow", 1, 2)(yield)
		queued("fast", 3, 4)(yield)
	}
	q.Update(both)
	slow, _ := q.Next(0)
	fast, _ := q.Next(0)
	if n, wait := q.Next(0); slow.Number != 1 || fast.Number != 3 || n != nil || wait != 0 {
		t.Fatalf("got %v, %v, then %v after %v, want 1, 3, then nothing", slow, fast, n, wait)
	}
	q.Update(queued("fast", 3, 4)) // too many wait, so that the oldest were dropped
	q.Update(both)
	if n, _ := q.Next(0); n != nil {
		t.Errorf("got %v while both receivers are busy, want nil", n)
	}
	q.Delivered(fast)
	if n, _ := q.Next(0); n == nil || n.Number != 4 {
		t.Errorf("got %v, want notification 4", n)
	}
}

// TestRetries: the response decides when the first of two notifications is posted again, and when the second follows.
func TestRetries(t *testing.T) {
	for name, c := range map[string]struct {
		response       StatusError
		attempts       int           // at the first notification
		secondNotAfter time.Duration // from the first attempt
	}{
		"gone":        {StatusError{Status: 410}, 1, initialBackoff},
		"rejected":    {StatusError{Status: 400}, maxRejections, 10 * time.Minute},
		"retry after": {StatusError{Status: 429, RetryAfter: 5 * time.Hour}, 5, 25 * time.Hour},
	} {
		q := NewQueue()
		notifications := slices.Collect(queued("hook", 1, 2))
		notifications[1].QueuedMs = (2 * time.Hour).Milliseconds()
		q.Update(slices.Values(notifications))
		attempts, now := 0, int64(0)
		for n, wait := q.Next(now); n != notifications[1]; n, wait = q.Next(now) {
			if now += wait.Milliseconds(); n != nil {
				attempts++
				q.Failed(n, &c.response, now)
			} else if wait == 0 {
				t.Fatalf("%s: got no second notice, want one", name)
			}
		}
		if attempts != c.attempts || now > c.secondNotAfter.Milliseconds() {
			t.Errorf("%s: got %d attempts in %d ms, want %d within %v", name, attempts, now, c.attempts, c.secondNotAfter)
		}
		if problems := q.Confirm().Problems; !problems[len(problems)-1].GaveUp {
			t.Errorf("%s: got records %v, want the first notice given up", name, problems)
		}
	}
}
