//go:build !quick

package run

import "testing"

func init() {
	tools = append(tools, "bzip2", "localedef", "python3", "script", "strace", "xz", "zip")
}

func TestScriptsWithTools(t *testing.T) {
	t.Parallel()
	runDirectory(t, "testdata/tools")
}
