package command

import (
	"runtime/debug"
	"strings"
	"testing"
)

func TestProgramVersion(t *testing.T) {
	module := func(version string) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: "github.com/sheaf-run/agent", Version: version}}
	}
	for _, c := range []struct {
		linked string
		info   *debug.BuildInfo
		want   string
	}{
		{"v1.2.3-4-gabcdef0", module("v1.2.3"), "v1.2.3-4-gabcdef0"}, // make build
		{"", module("v1.2.3"), "v1.2.3"},                             // go install …@v1.2.3
		{"", module("(devel)"), "dev"},                               // go build outside a repository
		{"", module(""), "dev"},                                      // go test
		{"", nil, "dev"},
	} {
		if got := programVersion(c.linked, c.info); got != c.want {
			t.Errorf("programVersion(%q, %+v) = %q, want %q", c.linked, c.info, got, c.want)
		}
	}
}

// TestVersionFlag: -version shows what `agent version` shows where no agent responds.
func TestVersionFlag(t *testing.T) {
	for args, want := range map[string]string{
		"-version": "client test\n", "--version": "client test\n", "-version -q": "test\n",
		"-version -json": "{\n  \"client\": \"test\"\n}\n",
	} {
		if out, _, err := execute(t, strings.Fields(args)...); err != nil || out != want {
			t.Errorf("agent %s: got %q, %v, want %q", args, out, err, want)
		}
	}
}
