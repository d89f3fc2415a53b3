package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// machine is a launcher and a registry with one repository.
type machine struct {
	probeErr, registryErr error
	cached                string
	pushed                []string // digests; the last has the tag
}

func (m machine) Probe(context.Context) error                 { return m.probeErr }
func (m machine) CachedDigest(context.Context, string) string { return m.cached }

func (m machine) Resolve(_ context.Context, _, digest string) (string, error) {
	if m.registryErr == nil && len(m.pushed) > 0 && (digest == "" || slices.Contains(m.pushed, digest)) {
		return cmp.Or(digest, m.pushed[len(m.pushed)-1]), nil
	}
	return "", cmp.Or[error](m.registryErr, sheaf.Invalid.New("no such image"))
}

func TestChoose(t *testing.T) {
	const (
		script = `#!/bin/sh
		case $1 in
		info) %s ;;
		pull) %s; echo '[{"Id": "1"}]' >$0.image ;;
		image) read -r line <$0.image && echo "$line" ;;
		esac`
		works, denied = "echo {}", "echo permission denied >&2; exit 1"
		pulled, built = `[{"Id": "1", "RepoDigests": ["tool@old"]}]`, `[{"Id": "1"}]`
	)
	down, broken := sheaf.Unavailable.New("the registry is down"), errors.New("runc fails")
	both := []string{"old", "new"}
	for name, c := range map[string]struct {
		machine
		image, info, pull string
		want              string // the reason, or the error
	}{
		"nothing special":                 {machine: machine{pushed: both}},
		"a pulled copy":                   {machine: machine{pushed: both}, image: pulled},
		"a build":                         {machine: machine{pushed: both}, image: built, want: "it has its own tool"},
		"a build with a digest":           {machine: machine{pushed: both[1:]}, image: pulled, want: "it has its own tool"},
		"offline, and both have the copy": {machine: machine{registryErr: down, cached: "old"}, image: pulled},
		"offline, with another copy":      {machine: machine{registryErr: down, cached: "new"}, image: pulled, want: "it has its own tool"},
		"offline, with the only copy":     {machine: machine{registryErr: down, cached: "old"}},
		"the engine has a proxy":          {machine: machine{registryErr: down}, want: "only it can pull tool"},
		"nobody can pull":                 {pull: denied},
		"no launcher":                     {machine: machine{pushed: both, probeErr: broken}, want: "runc fails"},
		"no launcher, and no daemon": {machine: machine{probeErr: broken}, info: denied,
			want: "runc fails\ndocker info: permission denied"},
		"no daemon": {machine: machine{pushed: both}, info: denied},
	} {
		t.Run(name, func(t *testing.T) {
			docker := filepath.Join(t.TempDir(), "docker")
			t.Setenv("PATH", filepath.Dir(docker))
			t.Setenv(Variable, "")
			err := errors.Join(os.WriteFile(docker, fmt.Appendf(nil, script, cmp.Or(c.info, works), cmp.Or(c.pull, works)), 0o700),
				os.WriteFile(docker+".image", []byte(c.image+"\n"), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			e, got, err := Choose(t.Context(), c.machine, []string{"tool"}, Options{Registry: c.machine, Progress: func(string) {}})
			if wantsEngine := c.want != "" && c.info == ""; (e != nil) != wantsEngine {
				t.Errorf("got the engine %v, want one: %v", e, wantsEngine)
			}
			if err != nil {
				got = err.Error()
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestOutageChangesNoVerdict: while the registry was down, an old pulled copy counted as a build, so -resume ran every item with it.
func TestOutageChangesNoVerdict(t *testing.T) {
	img, dir := &Image{ID: "1", RepoDigests: []string{"tool@old"}}, t.TempDir()
	for _, registry := range []machine{{pushed: []string{"old", "new"}}, {registryErr: sheaf.Unavailable.New("it is down")}} {
		if current, ok := img.findInRegistry(t.Context(), Options{Registry: registry, CacheDir: dir}, "tool"); current != "new" || !ok {
			t.Errorf("with %v: got %q and %v, want a pulled copy of a tag that is now new", registry.registryErr, current, ok)
		}
	}
}
