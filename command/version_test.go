package command

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
)

func TestProgramVersion(t *testing.T) {
	recorded := &debug.BuildInfo{Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123abcdef"}}}
	for _, c := range []struct {
		linked string
		info   *debug.BuildInfo
		want   string
	}{
		{"4567cdef.dirty", recorded, release + "+4567cdef.dirty"}, // make build
		{"", recorded, release + "+0123abcd"},                     // go build
		{"", new(debug.BuildInfo), release},                       // go install
		{"", nil, release},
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

func TestPythonHasTheRelease(t *testing.T) {
	data, err := os.ReadFile("../python/pyproject.toml")
	if want := `version = "` + release + `"`; err != nil || !strings.Contains(string(data), want) {
		t.Errorf("got %v, want %s in pyproject.toml", err, want)
	}
}
