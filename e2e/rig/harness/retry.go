package harness

import (
	"fmt"
	"strings"
)

// MustRetry runs a command that must succeed, and retries it during elections: on an overloaded machine, they may happen at
// any time and take longer than an agent waits.
func (c *Cluster) MustRetry(a *Agent, args ...string) {
	c.T.Helper()
	var last Result
	WaitFor(c.T, fmt.Sprintf("agent %s succeeds", strings.Join(args, " ")), func() bool {
		if last = a.Run(args...); last.Code != 0 && !isUnavailable(last) {
			c.T.Fatalf("agent %s: got exit code %d, want 0\n%s%s\nthe agent's log:\n%s",
				strings.Join(args, " "), last.Code, last.Stdout, last.Stderr, a.Log())
		}
		return last.Code == 0
	})
}

// isUnavailable reports whether a command failed because there was no leader.
func isUnavailable(r Result) bool {
	return r.Code == 1 && (strings.Contains(r.Stderr, "leader") || strings.Contains(r.Stderr, "try again") ||
		strings.Contains(r.Stderr, "asking again is safe"))
}
