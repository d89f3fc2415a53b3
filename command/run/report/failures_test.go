package report

import (
	"fmt"
	"strings"
	"testing"
)

// TestFailedStepsAreGrouped: each command of a list has its own steps, so each got a group.
func TestFailedStepsAreGrouped(t *testing.T) {
	var numbered, named failures
	for i := range 100 {
		numbered.add(failure{cause: fmt.Sprintf("exit code %d, in `train %d`", 1+i%2, i)})
		named.add(failure{cause: "exit code 1, in `train " + strings.Repeat("a", i) + "`"})
	}
	if got := len(numbered.groups); got != 2 {
		t.Errorf("steps that differ in numbers: got %d groups, want one for each of 2 exit codes", got)
	}
	if got := len(named.groups); got != maxCauses+1 {
		t.Errorf("different steps: got %d groups, want %d", got, maxCauses+1)
	}
}
