//go:build vm

package vm_test

import (
	"fmt"
	"strings"
	"testing"
)

// TestTracingUnderYama: a user's tasks are traced if Yama restricts ptrace to descendants, and run without a trace if it forbids ptrace.
func TestTracingUnderYama(t *testing.T) {
	n := installAgent(t)
	n.sh("useradd -m ada")
	n.write("/tmp/history", `set -e; cd "$(mktemp -d)"
echo x > a; echo y > b; echo 1 > x.txt; echo 2 > y.txt
resume() { agent run a b -resume -- 'cat $(cat {}).txt'; }
resume; echo 3 > x.txt; resume`)
	for scope, want := range []struct {
		count    string
		warnings int
	}{{`1 to run: "x.txt" changed`, 0}, {`1 to run: "x.txt" changed`, 0}, {"2 of 2 items done", 1}} {
		t.Run(fmt.Sprint("scope ", scope), func(t *testing.T) {
			out := (&node{t, n.m}).sh("sysctl -qw kernel.yama.ptrace_scope=%d && su ada -c 'bash /tmp/history' 2>&1", scope)
			if !strings.Contains(out, want.count) || strings.Count(out, "ran without a trace") != want.warnings {
				t.Errorf("got\n%s\nwant %q and %d warnings about the trace", out, want.count, want.warnings)
			}
		})
	}
}
