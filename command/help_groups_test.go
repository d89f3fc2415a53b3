package command

import (
	"maps"
	"strings"
	"testing"
)

func TestHelpIsGrouped(t *testing.T) {
	for command, want := range map[string][]string{
		"": {"\n  agent run ", "Main commands:\n", "  run ", "Everyday commands:\n", "Cluster commands:\n", "Administration commands:\n",
			"  operator "},
		"run":     {"Items:\n", "Resources:\n", "  -max-memory SIZE ", "Failures and timeouts:\n", "Global flags:\n"},
		"job run": {"Program:\n", "Resources:\n", "  -memory SIZE ", "Jobspec:\n"},
	} {
		out, _, err := execute(t, append([]string{"help"}, strings.Fields(command)...)...)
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

// TestCommonFlags: -help of `agent run` is short, and the command help has the rest.
func TestCommonFlags(t *testing.T) {
	short, _, err := execute(t, "run", "-help")
	if err != nil || !strings.Contains(short, "  -resume ") || strings.Contains(short, "-walltime") {
		t.Errorf("got error %v and\n%s\nwant -resume, but not -walltime", err, short)
	}
	full, _, err := execute(t, "help", "run")
	if err != nil || !strings.Contains(full, "  -walltime ") {
		t.Errorf("got error %v and\n%s\nwant -walltime", err, full)
	}
}

// TestHelpHasOwnExitCodes: every command listed all exit codes.
func TestHelpHasOwnExitCodes(t *testing.T) {
	want := map[string]string{"agent fmt": commonCodes}
	maps.Copy(want, exitCodes)
	for path, codes := range want {
		out, _, err := execute(t, append(strings.Fields(path)[1:], "-help")...)
		if err != nil || !strings.Contains(out, exitCodesTitle+codes+"\n\n") {
			t.Errorf("%s: got %v and\n%s\nwant the codes %q", path, err, out, codes)
		}
	}
}
