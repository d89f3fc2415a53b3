package jobspec

import (
	"errors"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestExecLimits checks the limits of Linux: 131,071 bytes for an argument or NAME=VALUE.
func TestExecLimits(t *testing.T) {
	text := func(n int) string { return strings.Repeat("x", n) }
	for name, c := range map[string]struct {
		edit    func(*sheaf.Task)
		field   string // "" if the job is valid
		wantMsg string
	}{
		"the longest argument": {func(t *sheaf.Task) { t.Config["args"] = []any{text(131_071)} }, "", ""},
		"a longer one": {func(t *sheaf.Task) {
			t.Config["args"] = []any{"-c", text(131_072)}
		}, "task.config.args[1]", "args[1] is 131,072 bytes long"},
		"a long command":       {func(t *sheaf.Task) { t.Config["command"] = text(131_072) }, "task.config.command", "131,071 bytes"},
		"the longest variable": {func(t *sheaf.Task) { t.Env = map[string]string{"A": text(131_069)} }, "", ""},
		"a longer variable": {func(t *sheaf.Task) {
			t.Env = map[string]string{"A": text(131_070)}
		}, "task.env.A", `variable "A" is 131,072 bytes long`},
		"escapes as they arrive": {func(t *sheaf.Task) { t.Config["args"] = []any{text(131_069) + "$${"} }, "", ""},
		"too many together": {func(t *sheaf.Task) {
			t.Config["args"] = make([]any, 240_000)
			for i := range t.Config["args"].([]any) {
				t.Config["args"].([]any)[i] = ""
			}
		}, "task", "2,097,152 bytes"},
		"no program of the kernel's": {func(t *sheaf.Task) {
			t.Driver, t.Config = "wasm", map[string]any{"module": "file:///m.wasm", "args": []any{text(200_000)}}
		}, "", ""},
	} {
		err := Check(validJob(func(j *sheaf.Job) { c.edit(&j.Task) }), drivers)
		if c.field == "" {
			if err != nil {
				t.Errorf("%s: got %.200v, want no error", name, err)
			}
			continue
		}
		var p *sheaf.Error
		if !errors.As(err, &p) || p.Field != c.field || !strings.Contains(err.Error(), c.wantMsg) {
			t.Errorf("%s: got %.200v, want %q at %s", name, err, c.wantMsg, c.field)
		}
	}
}
