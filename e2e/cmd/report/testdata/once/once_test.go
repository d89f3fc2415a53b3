// Package once has tests that fail in the way that $FAULT names, only at their first attempt. The file $ATTEMPTS counts them.
package once

import (
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

var faults string

func has(fault string) bool { return strings.Contains(faults, fault) }

func TestMain(m *testing.M) {
	attempts, _ := os.ReadFile(os.Getenv("ATTEMPTS"))
	if len(attempts) == 0 || os.Getenv("FAULT") == "always timeout" {
		faults = os.Getenv("FAULT")
	}
	if os.WriteFile(os.Getenv("ATTEMPTS"), append(attempts, '.'), 0o644) != nil || has("setup") {
		os.Exit(1)
	}
	if code := m.Run(); code != 0 || has("leak") {
		os.Exit(1)
	}
}

func TestOutputs(t *testing.T) {
	t.Run("sub", func(t *testing.T) {
		if has("wrong") {
			t.Error("got 1 output, want 2")
		}
		if has("timeout") {
			inconclusive.Fatalf(t, "timed out")
		}
	})
	if has("parent") {
		t.Error("got 1 output, want 2")
	}
}

func TestOther(t *testing.T) {
	if has("other") {
		t.Error("got 1 output, want 2")
	}
	if has("race") {
		os.Stdout.WriteString("WARNING: DATA RACE\n")
	}
}
