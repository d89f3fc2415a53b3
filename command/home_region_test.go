package command

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestRegionWithoutFederation: a job that names a region runs on a cluster that belongs to no federation, too.
func TestRegionWithoutFederation(t *testing.T) {
	startDev(t)
	file := writeFile(t, filepath.Join(t.TempDir(), "job.hcl"),
		"job \"here\" {\n  region = \"europe\"\n  task \"t\" {\n    driver = \"mock\"\n  }\n}\n")
	if got := runCLI(t.Context(), "job", "run", "-id", "r", file); got.code != 0 || !strings.Contains(got.err, "r succeeded") {
		t.Errorf("got %+v, want a run that succeeded", got)
	}
}
