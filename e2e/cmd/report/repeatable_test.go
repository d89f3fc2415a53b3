package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestOnlyTimeoutsAreRepeated: each test got three attempts, so a fault that lost an output half of the time passed seven runs in eight.
func TestOnlyTimeoutsAreRepeated(t *testing.T) {
	if _, err := os.Stat("../../../bin/tools/gotestsum"); err != nil {
		needs.Require(t, errors.New("needs bin/tools/gotestsum"))
	}
	for fault, want := range map[string]struct {
		attempts int
		passes   bool
	}{
		"timeout":         {2, true},
		"setup":           {2, true},
		"always timeout":  {3, false},
		"wrong":           {1, false},
		"wrong, timeout":  {1, false},
		"timeout, parent": {1, false},
		"timeout, other":  {1, false},
		"leak":            {1, false},
		"race":            {1, false},
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			attempts := filepath.Join(t.TempDir(), "attempts")
			cmd := exec.CommandContext(t.Context(), "../../../tools/run-tests", "-count 1 -vet=off", "", "./testdata/once")
			cmd.Env = append(os.Environ(), "FAULT="+fault, "ATTEMPTS="+attempts, "SHEAF_TEST_JSON=")
			out, err := cmd.CombinedOutput()
			count, _ := os.ReadFile(attempts)
			if len(count) != want.attempts || (err == nil) != want.passes {
				t.Errorf("got %d attempts and %v, want %d and success: %v\n%s", len(count), err, want.attempts, want.passes, out)
			}
			if isNamed := strings.Contains(string(out), "FLAKY"); isNamed != want.passes {
				t.Errorf("got\n%s\nwant only a repeated success to be named", out)
			}
		})
	}
}
