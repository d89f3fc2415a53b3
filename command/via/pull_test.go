package via

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFiles(t *testing.T, dir string, names ...string) {
	for _, name := range names {
		check(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
}

// The server reads any path that it is asked for, so a forged listing makes it a hostile one.
func TestHostileHost(t *testing.T) {
	machine, base := t.TempDir(), t.TempDir()
	dir, outside := filepath.Join(machine, "work"), filepath.Join(machine, "outside")
	writeFiles(t, machine, "outside/kept", "work/alias/kept")
	check(t, os.Symlink(outside, filepath.Join(dir, "mine")))
	names := []string{"../escaped", "/absolute", "a/../../escaped", "a//b", ".git/hooks/pre-commit", ".GIT/config", "sub/.git", ".env",
		".sheafignore", ".sheaf-conflicts/x", "mine/x", "theirs/x", "alias/x", "good"}
	writeFiles(t, filepath.Join(base, "mirror"), names...)
	near, far := net.Pipe()
	served := make(chan error)
	go func() { served <- host.Serve(t.Context(), far, base, "mirror") }()
	defer func() { _, _ = near.Close(), <-served }()
	client, err := host.NewClient(near)
	check(t, err)
	_, err = client.List(host.ListRequest{})
	check(t, err)

	own, err := mirror.ListOwn(dir, mirror.Selection{}, nil)
	check(t, err)
	delete(own.Listing, "alias") // as if the file system had another spelling for it
	forged := &host.Snapshot{Listing: mirror.Listing{"theirs": {Kind: mirror.Link, Target: outside}},
		Manifest: mirror.Manifest{"../outside/kept": {There: mirror.Stat{Kind: mirror.File}, Fetched: true}},
		Removals: host.Removals{Removed: map[string]bool{"../outside/kept": true}}}
	for _, name := range names {
		forged.Listing[name] = mirror.Stat{Kind: mirror.File}
	}
	state := newComparison(own, forged)
	p := newPuller(&command{client: client, dir: dir}, state)
	check(t, p.execute(state.Pull()))

	var got []string
	check(t, fs.WalkDir(os.DirFS(machine), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && e.Name() != "WHY.txt" && e.Name() != ".gitignore" {
			got = append(got, regexp.MustCompile(`kept-files/[^/]+`).ReplaceAllString(name, "kept-files/ID"))
		}
		return err
	}))
	want := strings.Fields("outside/kept work/.sheaf-kept-files/ID/mine/x work/alias/kept work/good work/mine work/theirs")
	if !slices.Equal(got, want) || len(p.failures) < 4 {
		t.Errorf("got %q with the failures %v, want %q", got, p.failures, want)
	}
}
