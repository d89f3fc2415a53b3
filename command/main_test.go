package command

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
)

func TestNormalizeArgs(t *testing.T) {
	for in, want := range map[string]string{
		"job run -o DIR f.hcl":          "job run --o DIR f.hcl",
		"-output=x --json":              "--output=x --json",
		"job run -exec -- sh -c -x":     "job run --exec -- sh -c -x",
		"job run -h":                    "job run -h",
		"job logs - -tail -5 -":         "job logs - --tail -5 -",
		"job run -image a -count 3 --q": "job run --image a --count 3 --q",
		"job run -glob -v2.txt -local":  "job run --glob -v2.txt --local",
		"-t -x job run --o -out -local": "--t -x job run --o -out --local",
		"job run -o=-local -o -- f":     "job run --o=-local --o -- f",
		"run -j4 -n1 -0 -j4x -- -j4":    "run --j=4 --n=1 --0 --j4x -- -j4",
		"run -*.txt -tag":               "run ./-*.txt --tag",
		"job run -o -local f.hcl":       "job run --o", // so that the missing value is reported
	} {
		if got := strings.Join(normalizeArgs(commandTree(), strings.Fields(in)), " "); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for _, c := range []struct {
		args string
		want string
	}{
		{"jobb", "did you mean `agent job`"},
		{"job rum", "did you mean `agent job run`"},
		{"status x", "did you mean `agent job status`"},
		{"results -o result x", "did you mean `agent job results`"},
		{"drain node", "did you mean `agent node drain`"},
		{"job help", "did you mean `agent help job`"},
		{"acl token help create", "did you mean `agent help acl token create`"},
		{"job run -on local -hold -- true", "-on local and -hold cannot"},
		{"job run -local -hold -- true", "-local and -hold cannot"},
		{"job", "needs a command"},
		{"job -version", "unknown flag"},
		{"job run", "takes one file"},
		{"job run -nope", "unknown flag"},
		{"job run -image a -exec -- x", "cannot be combined"},
		{"job run -exec", "needs a command after --"},
		{"job run -exec -input a -- x", "write it as SOURCE:MOUNT"},
		{"job run -exec -output a -- x", "write it as NAME:PATH"},
		{"job status a b", "takes at most one run"},
		{"partition status x", "has no partition"},
		{"partition status x/y", `invalid partition "y"`},
		{"dev -clients 0", "must be 1 to 100"},
		{"acl token create", "set either -policy, once or more, or -management"},
		{"acl token create -management -policy p", "set either -policy, once or more, or -management"},
		{"acl policy apply p nowhere.hcl", "read nowhere.hcl"},
		{"acl policy", "needs a command"},
		{"acl bootstrap a b", "takes at most"},
		{"start", "has no data directory"},
	} {
		_, code, err := execute(t, strings.Fields(c.args)...)
		if code != exit.Usage || err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("agent %s: got exit code %d and %v, want 2 and %q", c.args, code, err, c.want)
		}
	}
}

func TestEveryCommandNamesTheExitCodes(t *testing.T) {
	seen := 0
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			visit(sub)
		}
		if c.HasSubCommands() || !c.IsAvailableCommand() {
			return
		}
		seen++
		if !strings.Contains(c.Long, "Exit codes:") {
			t.Errorf("%s: got help without the exit codes, want them", c.CommandPath())
		}
	}
	visit(commandTree())
	if seen < 50 {
		t.Errorf("got %d commands, want at least 50", seen)
	}
}

// TestHelpAligns: the descriptions of all flags begin in the same column.
func TestHelpAligns(t *testing.T) {
	for command, want := range map[string]string{
		"job wait": "\n  -h, -help            help for wait\n  -timeout duration    stop waiting after this time\n",
		"fmt":      "\n  -check      change no files; exit with code 2 if one is not formatted\n  -h, -help   help for fmt\n",
	} {
		out, _, err := execute(t, append(strings.Fields(command), "-help")...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v and\n%s\nwant %q", err, out, want)
		}
	}
}

// TestHelpHasOneDash: help shows flags with one dash.
func TestHelpHasOneDash(t *testing.T) {
	out, _, err := execute(t, "job", "run", "-help")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(out, "\n") {
		if strings.HasPrefix(strings.TrimSpace(line), "--") || strings.Contains(line, ", --") {
			t.Errorf("got %q, want one dash", line)
		}
	}
	for _, want := range []string{"  -base-path PATH ", "  -h, -help ", "  -o DIR ", "  -json "} {
		if !strings.Contains(out, want) {
			t.Errorf("got\n%s\nwant %q", out, want)
		}
	}
}

// TestEmptyArgument: an optional argument from an unset variable must not count as absent.
func TestEmptyArgument(t *testing.T) {
	wantExit(t, exit.Usage, "is empty", "acl", "bootstrap", "")
}
