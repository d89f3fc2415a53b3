package engine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeDocker installs a program that logs its calls, and replies to info and to inspect with files of the returned directory.
func fakeDocker(t *testing.T, info string) (dir string) {
	dir = t.TempDir()
	const script = `#!/bin/sh
	cd "${0%/*}"; echo "$*" >>calls
	case "$1 $2" in info*) cat info ;; "image inspect") cat image ;; esac`
	writeFile(t, dir, "docker", script)
	writeFile(t, dir, "info", info)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return dir
}

func writeFile(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o755); err != nil {
		t.Fatal(err)
	}
}

func openDocker(t *testing.T, options Options) *Engine {
	t.Helper()
	e, err := open(t.Context(), "docker", options)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func countCalls(dir, prefix string) int {
	calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
	return strings.Count("\n"+string(calls), "\n"+prefix)
}

// TestIdentityOutlivesBuilds: a build that changed nothing made -resume repeat everything.
func TestIdentityOutlivesBuilds(t *testing.T) {
	dir := fakeDocker(t, "{}")
	for id, tt := range []struct{ layer, command, arch, want string }{
		{"a", "sh", "amd64", "sha256:0"}, {"a", "sh", "amd64", "sha256:0"}, {"b", "sh", "amd64", "sha256:2"},
		{"a", "cat", "amd64", "sha256:3"}, {"a", "sh", "arm64", "sha256:4"}, {"b", "sh", "amd64", "sha256:2"},
	} {
		writeFile(t, dir, "image", fmt.Sprintf(`[{"Id": "%d", "RootFS": {"Layers": [%q]}, "Config": {"Cmd": [%q]}, "Architecture": %q}]`,
			id, tt.layer, tt.command, tt.arch))
		img, err := openDocker(t, Options{CacheDir: dir}).Image(t.Context(), "tool")
		if err != nil || img.Identity != tt.want || img.Config.Cmd[0] != tt.command {
			t.Errorf("build %d: got %+v and %v, want the identity %s", id, img, err, tt.want)
		}
	}
	// State of 0.7.0 has the ID of this name, whatever another name with the same content has had.
	if img, err := openDocker(t, Options{CacheDir: dir}).Image(t.Context(), "twin"); err != nil || img.Identity != "sha256:5" {
		t.Errorf("another name: got %+v and %v, want its own ID", img, err)
	}
}

func TestHoldsAreReleased(t *testing.T) {
	dir := fakeDocker(t, `{"DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}`)
	options, tagged := Options{CacheDir: dir}, &Image{ID: "sha256:1", RepoTags: []string{"tool:latest"}}
	check := func(when string, tags, removals int) {
		t.Helper()
		if gotTags, gotRemovals := countCalls(dir, "tag "), countCalls(dir, "image rm "); gotTags != tags || gotRemovals != removals {
			t.Fatalf("%s: got %d tags and %d removals, want %d and %d", when, gotTags, gotRemovals, tags, removals)
		}
	}
	killed, second, third := openDocker(t, options), openDocker(t, options), openDocker(t, options)
	killed.Hold(t.Context(), &Image{ID: "sha256:2"})
	killed.Hold(t.Context(), &Image{ID: "sha256:2", RepoTags: []string{holdTag("abandoned")}})
	check("without a tag of the user", 0, 0)
	killed.Hold(t.Context(), tagged)
	second.Hold(t.Context(), tagged)
	check("while both live", 2, 0)
	killed.holds[tagged.ID].stopKeepAlive()
	killed.holds[tagged.ID].lock.Close()
	third.Hold(t.Context(), tagged)
	check("after a kill", 3, 1)
	second.Release(t.Context())
	third.Release(t.Context())
	check("at the end", 3, 3)
}

func TestNoPull(t *testing.T) {
	dir := fakeDocker(t, "{}")
	_, err := openDocker(t, Options{NoPull: true, Progress: func(string) {}}).Image(t.Context(), "tool")
	if !errors.Is(err, ErrNotPulled) || countCalls(dir, "pull ") > 0 {
		t.Errorf("got %v and %d pulls, want ErrNotPulled and none", err, countCalls(dir, "pull "))
	}
}

func TestRootlessIsRecognized(t *testing.T) {
	for info, want := range map[string]bool{
		`{"SecurityOptions": ["name=seccomp"]}`:                  false,
		`{"SecurityOptions": ["name=seccomp", "name=rootless"]}`: true,
		`{"Host": {"Security": {"Rootless": false}}}`:            false,
		`{"Host": {"Security": {"Rootless": true}}}`:             true,
	} {
		fakeDocker(t, info)
		if got := openDocker(t, Options{}).IsRootless; got != want {
			t.Errorf("%s: got rootless %v, want %v", info, got, want)
		}
	}
}
