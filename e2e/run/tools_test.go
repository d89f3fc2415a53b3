package run

import (
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

func TestScriptsWithTools(t *testing.T) {
	needs.Programs(t, "bzip2", "git", "localedef", "python3", "script", "strace", "xz", "zip", "zstd")
	t.Parallel()
	runDirectory(t, "testdata/tools")
}
