package upgrade

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
)

// release is a released version.
type release struct {
	version, commit string
	level           int    // the highest that it supports
	agent, replay   string // its programs
}

var releases = []*release{
	{version: "0.1.0", commit: "b77c3661ca659ce4a14a7aaeb3035d0a99b1b030", level: level.First},
	{version: "0.2.0", commit: "97760dd8427e5598bf232025a64e44323c728013", level: level.Starts},
	{version: "0.3.0", commit: "4b6ace1fda2b0135068904b9071900b038715a74", level: level.Teams},
	{version: "0.4.0", commit: "ed84eb7f693a5df9dc6e2f88841e015ce4790ef3", level: level.Traces},
	{version: "0.5.0", commit: "4ed86042d8b685617559f260dfb09e628d4fc3e5", level: level.Listings},
	{version: "0.6.0", commit: "c6fc7e4c9213639c655db9d4cee954efd3a9c18a", level: level.Hidden},
	{version: "0.7.0", commit: "0170c78d75692d9c64df2684bb809e29958ce6e0", level: level.Chains},
	{version: "0.8.0", commit: "89c67134e5428a573e2366fbe4d3905472cc3bd6", level: level.Slices},
	{version: "0.9.0", commit: "c558c36eeddee29cd27d4b1d29206238e73cbdb6", level: level.Shares},
	{version: "0.10.0", commit: "7bd51e0037379d45a427ada09de225393725d9a7", level: level.Samples},
}

// lastRelease is the only one whose agents and commands work together with those of this version.
var lastRelease = releases[len(releases)-1]

// releasesVariable limits the releases under test, because building all takes longer than the tests. It is "last", as in
// `make test-system`, or a list of versions with commas.
const releasesVariable = "SHEAF_TEST_RELEASES"

// selectReleases returns the releases that a value of releasesVariable names. The last release is always among them.
func selectReleases(value string) ([]*release, error) {
	if value == "" {
		return releases, nil
	}
	versions := strings.Split(value, ",")
	for _, version := range versions {
		if version != "last" && !slices.ContainsFunc(releases, func(r *release) bool { return r.version == version }) {
			return nil, fmt.Errorf("%s: got %q, want \"last\" or the version of a release", releasesVariable, version)
		}
	}
	isOmitted := func(r *release) bool { return r != lastRelease && !slices.Contains(versions, r.version) }
	return slices.DeleteFunc(slices.Clone(releases), isOmitted), nil
}

// hasOlderLevel reports whether an upgrade from the release raises the level. If not, its servers can always go back.
func (r *release) hasOlderLevel() bool { return r.level < level.Newest }

// eachRelease runs a subtest for each release, concurrently with each other and with those of other tests.
func eachRelease(t *testing.T, test func(*testing.T, *release)) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// eachReleaseSince runs a subtest for each release that supports a level, concurrently with other tests.
func eachReleaseSince(t *testing.T, minLevel int, test func(*testing.T, *release)) {
	t.Parallel()
	for _, r := range releases {
		if r.level >= minLevel {
			t.Run(r.version, func(t *testing.T) { test(t, r) })
		}
	}
}

// build builds the agent of the release, and replay with its state machine. Later calls find the programs in the user's
// cache directory.
func (r *release) build() (agent, replay string, err error) {
	source, err := os.ReadFile(filepath.Join("testdata", "replay", "main.go"))
	if err != nil {
		return "", "", err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	cache = filepath.Join(cache, "sheaf-releases")
	dir := filepath.Join(cache, fmt.Sprintf("%.12s-%x", r.commit, sha256.Sum256(source))[:21])
	agent, replay = filepath.Join(dir, "agent"), filepath.Join(dir, "replay")
	if _, err := os.Stat(dir); err == nil {
		return agent, replay, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return "", "", fmt.Errorf("create the cache for earlier releases: %w", err)
	}
	work, err := os.MkdirTemp(cache, "build-")
	if err != nil {
		return "", "", fmt.Errorf("create a directory for a release: %w", err)
	}
	defer os.RemoveAll(work)
	files, built := filepath.Join(work, "files"), filepath.Join(work, "built")
	for _, d := range []string{filepath.Join(files, "replay"), built} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return "", "", err
		}
	}
	if err := checkOut(r.commit, files); err != nil {
		return "", "", err
	}
	if err := os.WriteFile(filepath.Join(files, "replay", "main.go"), source, 0o644); err != nil {
		return "", "", err
	}
	for name, pkg := range map[string]string{"agent": ".", "replay": "./replay"} {
		build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-tags", "hashicorpmetrics",
			"-ldflags", "-w -X main.version="+r.version, "-o", filepath.Join(built, name), pkg)
		build.Dir, build.Env = files, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "PWD="+files)
		if output, err := build.CombinedOutput(); err != nil {
			return "", "", fmt.Errorf("build %s of release %s: %w\n%s", name, r.version, err, output)
		}
	}
	// Renaming makes both programs appear at once, also if another test builds them at the same time.
	if err := os.Rename(built, dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", "", fmt.Errorf("keep release %s: %w", r.version, err)
	}
	return agent, replay, nil
}

// checkOut writes the files of a commit to a directory: all, or those below some paths.
func checkOut(commit, dir string, paths ...string) error {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("find the root of the repository: %w", err)
	}
	var files, output bytes.Buffer
	archive := exec.Command("git", "-C", strings.TrimSpace(string(root)), "archive", commit)
	archive.Args = append(archive.Args, paths...)
	archive.Stdout, archive.Stderr = &files, &output
	if err := archive.Run(); err != nil {
		return fmt.Errorf("read commit %.12s: %w\n%s", commit, err, output.Bytes())
	}
	unpack := exec.Command("tar", "-x", "-C", dir)
	unpack.Stdin = &files
	if out, err := unpack.CombinedOutput(); err != nil {
		return fmt.Errorf("unpack commit %.12s: %w\n%s", commit, err, out)
	}
	return nil
}
