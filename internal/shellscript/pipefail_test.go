package shellscript

import (
	"strings"
	"testing"
)

func TestPipefailWarning(t *testing.T) {
	env := map[string]string{"BASH_FUNC_outer%%": "() { inner; outer; }", "BASH_FUNC_inner%%": "() { zcat a | grep -q x || echo no; }"}
	for script, want := range map[string]string{
		"if zcat a | grep -q x; then echo bad; fi":   "grep -q x",
		"zcat a | grep -iq x && echo a || true":      "grep -iq x",
		"zcat a | head -1 | grep x || echo none":     "head -1",
		"! zcat a | sed 1q":                          "sed 1q",
		"while cat a | awk '{exit}'; do :; done":     "awk",
		"x=$(zcat a | head -1) || x=none":            "head -1",
		"if grep x a | wc -l; then echo counted; fi": "grep x a",
		`outer "$@"`:                                   "grep -q x",
		"zcat a | head -1":                             "",
		"zcat a | head -1 || true":                     "",
		"zcat a | sort > b && echo done":               "",
		"if zcat a | grep x; then :; fi":               "",
		"if echo $x | grep -q y; then :; fi":           "",
		"set +o pipefail; zcat a | grep -q x && outer": "",
		"if > a | > b; then :; fi":                     "",
	} {
		got := PipefailWarning(script, func(name string) string { return env[name] })
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}
