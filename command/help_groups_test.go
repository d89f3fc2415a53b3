package command

import (
	"strings"
	"testing"
)

func TestHelpIsGrouped(t *testing.T) {
	for command, want := range map[string][]string{
		"":        {"\n  agent run ", "Everyday commands:\n", "  run ", "Cluster commands:\n", "Administration commands:\n", "  operator "},
		"run":     {"Items:\n", "Resources:\n", "  -max-memory SIZE ", "Failures and timeouts:\n", "Global flags:\n"},
		"job run": {"Program:\n", "Resources:\n", "default: 128MiB", "Jobspec:\n"},
	} {
		out, _, err := execute(t, append(strings.Fields(command), "-help")...)
		rest, found := out, false
		for _, next := range want {
			if _, rest, found = strings.Cut(rest, next); err != nil || !found {
				t.Fatalf("got %v and\n%s\nwant %q, in that order", err, out, want)
			}
		}
		if strings.Contains(out, "Additional Commands") {
			t.Errorf("got\n%s\nwant every command in a group", out)
		}
	}
}
