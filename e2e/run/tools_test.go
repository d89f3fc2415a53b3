package run

import (
	"testing"

	"github.com/sheaf-run/agent/internal/needs"
)

func TestScriptsWithTools(t *testing.T) {
	needs.Programs(t, "bzip2", "localedef", "python3", "script", "strace", "xz", "zip")
	t.Parallel()
	runDirectory(t, "testdata/tools")
}
