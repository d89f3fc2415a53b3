package request_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/request/requesttest"
	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
)

func TestRejectedFlags(t *testing.T) {
	for line, name := range map[string]string{
		"a --n 0 -- cat":                    "-n",
		"a --j 0 -- cat":                    "-j",
		"a --retries 100 -- cat":            "-retries",
		"a --tolerate many -- cat":          "-tolerate",
		"a --header 1 -- cat":               "-header",
		"a --pipe --n 2 -- cat":             "-n",
		"a --records xml -- cat":            "-records",
		"a --prune -- cat":                  "-prune",
		"a --resume --only-failed -- cat":   "-only-failed",
		"a --with missing -- cat":           "missing",
		"a --rate 20 -- cat":                "-rate",
		"a --feed -- cat":                   "-feed",
		"a --python --conda env.yml -- cat": "-conda",
		"a --image x.sif -- cat":            "x.sif",
		"a --env =1 -- cat":                 "-env",
		"job.hcl --tag":                     "-tag",
		"a.txt":                             "--",
		"-- echo ::: 1 2":                   "-sweep v1=1,2",
	} {
		_, err := requesttest.Parse(requesttest.Local, line)
		if exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error of usage that names %s", line, err, name)
		}
	}
}

func TestTraits(t *testing.T) {
	for _, tt := range []struct {
		on                           target.Traits
		flags                        string
		onCopies, inherits, canTrace bool
	}{
		{requesttest.Local, "", false, true, true},
		{requesttest.Local, "--shared-fs --no-trace", false, true, false},
		{requesttest.SSH, "", true, false, true},
		{requesttest.SSH, "--shared-fs", false, false, true},
		{requesttest.Slurm, "", false, true, true},
		{requesttest.Slurm, "--image debian", false, false, false},
		{requesttest.Cluster, "--shared-fs --detach", false, false, false},
	} {
		req, err := requesttest.Parse(tt.on, tt.flags+" -- true")
		if err != nil {
			t.Fatal(err)
		}
		got := []bool{req.OnCopies(), req.InheritsVariables(), req.CanTrace()}
		if want := []bool{tt.onCopies, tt.inherits, tt.canTrace}; !slices.Equal(got, want) {
			t.Errorf("%s %s: got %v, want %v for copies, variables and traces", tt.on.Name, tt.flags, got, want)
		}
	}
}

func TestForwardedEnv(t *testing.T) {
	t.Setenv("NAMED", "1")
	t.Setenv("SECRET", "2")
	t.Setenv("LC_TIME", "C")
	req, err := requesttest.Parse(requesttest.SSH, "--env NAMED -- true")
	if err != nil {
		t.Fatal(err)
	}
	got, err := req.ForwardedEnv()
	if err != nil || got["NAMED"] != "1" || got["LC_TIME"] != "C" || got["SECRET"] != "" {
		t.Errorf("got %v and %v, want the named variable and the locale", got, err)
	}
}
