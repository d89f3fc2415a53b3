package httpapi

import (
	"testing"

	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/sheaf"
)

// TestRetryMustBeCollected: a retry during `agent run` succeeded, and its output never reached -o.
func TestRetryMustBeCollected(t *testing.T) {
	for _, c := range []struct {
		meta    string
		status  sheaf.RunStatus
		allowed bool
	}{
		{"", sheaf.RunRunning, true},
		{`{"detached":true}`, sheaf.RunRunning, true},
		{`{"out":""}`, sheaf.RunRunning, false},
		{`{"out":""}`, sheaf.RunFailed, true},
		{`{"out":"o"}`, sheaf.RunFailed, false},
	} {
		if err := checkCollected(&sheaf.Job{Meta: map[string]string{localexec.CommandMeta: c.meta}}, c.status); (err == nil) != c.allowed {
			t.Errorf("%s, %s: got %v, want it allowed: %v", c.meta, c.status, err, c.allowed)
		}
	}
}
