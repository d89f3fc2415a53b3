package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestManual(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "man1")
	if _, _, err := execute(t, "manual", dir); err != nil {
		t.Fatal(err)
	}
	for page, wants := range map[string][]string{
		"agent.1":     {".BR agent\\-job (1)\n", "\n\\fB\\-address\\fR \\fIURL\\fR\n"},
		"agent-job.1": {".SH SYNOPSIS\n.B agent job COMMAND\n", ".BR agent\\-job\\-run (1)\n"},
		"agent-job-run.1": {".SH NAME\nagent\\-job\\-run \\- run a job", "\n\\fB\\-o\\fR \\fIDIR\\fR\n",
			".SH EXAMPLES\n.nf\n  agent job run job.hcl"},
		"agent-acl-policy.1": {".SH SEE ALSO\n.BR agent\\-acl (1)\n"},
	} {
		b, err := os.ReadFile(filepath.Join(dir, page))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, text := range wants {
			if !strings.Contains(string(b), text) {
				t.Errorf("%s: got\n%s\nwant %q", page, b, text)
			}
		}
	}
}

func TestRoff(t *testing.T) {
	if got, want := roff("'a' -b\n.c \\d `e`"), `\&'a' \-b`+"\n"+`\&.c \ed e`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
