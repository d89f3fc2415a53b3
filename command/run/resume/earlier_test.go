package resume

import (
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/run/request/requesttest"
)

// TestStateKey: the key names the directory of the state that earlier versions have left, so it must not change.
func TestStateKey(t *testing.T) {
	for line, want := range map[string][]string{
		"*.log b/* --j 4 -- gzip {}":                  {"run", "gzip\x00{}", "*.log\x00b/*", ".", "", "", "false"},
		"*.log a.txt --n 2 --o out/ -- cat":           {"run", "cat", "", "out", "", "", "true"},
		"--sweep x=1,2 --sweep y=3 --python -- train": {"run", "train", "", ".", "", "", "false", "x", "y", "-python"},
	} {
		req, err := requesttest.Parse(requesttest.Local, line)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := stateKey(req, false); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}
