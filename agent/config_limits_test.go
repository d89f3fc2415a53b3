package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
)

// TestConfigLimits: a deeply nested file exhausted the stack, and a large one the memory.
func TestConfigLimits(t *testing.T) {
	for want, content := range map[string]string{
		"nested too deeply":  "name = " + strings.Repeat("(", 1000) + "1" + strings.Repeat(")", 1000),
		"too many operators": "name = " + strings.Repeat("!", 10_000) + "true",
		"for-expressions are too long": "join = [for a in [" + strings.Repeat("1,", 900) +
			"]: [for b in [" + strings.Repeat("1,", 900) + "]: b]]",
		"bytes long":             strings.Repeat("#", jobspec.MaxSource+1),
		"too long to be part of": strings.Repeat("#", maxTextBytes+1),
		"Attribute redefined":    strings.Repeat("name = 1\n", 1000),
	} {
		file := filepath.Join(t.TempDir(), "agent.hcl")
		must(t, os.WriteFile(file, []byte(content), 0o600))
		if _, err := LoadConfig([]string{file}); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 10_000 {
			t.Errorf("got %.300v, want a short error with %q", err, want)
		}
	}
}
