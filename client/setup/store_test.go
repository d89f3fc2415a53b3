package setup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// testStore counts its builds, which write 1 MiB.
type testStore struct {
	*Store
	t      *testing.T
	builds atomic.Int32
}

func newTestStore(t *testing.T) *testStore {
	dir := filepath.Join(t.TempDir(), "setup")
	t.Cleanup(func() { _ = rmtree.Tree(dir) }) // it is read-only
	return &testStore{Store: &Store{Dir: dir, MaxBytes: 1 << 30, Logger: slog.New(slog.DiscardHandler)}, t: t}
}

func (s *testStore) acquire(namespace, digest string) *Environment {
	env, err := s.Acquire(s.t.Context(), namespace, digest, func(_ context.Context, dir, _ string) error {
		s.builds.Add(1)
		return os.WriteFile(filepath.Join(dir, "data"), make([]byte, 1<<20), 0o666)
	})
	if err != nil {
		s.t.Error(err)
	}
	return env
}

func (s *testStore) wantBuilds(when string, want int32) {
	s.t.Helper()
	if got := s.builds.Swap(0); got != want {
		s.t.Errorf("%s: got %d builds, want %d", when, got, want)
	}
}

func TestBuildsOncePerKey(t *testing.T) {
	s := newTestStore(t)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() { t.Cleanup(s.acquire("a", "1").Release) })
	}
	all.Wait()
	s.wantBuilds("concurrently", 1)
	s.acquire("b", "1").Release()
	s.wantBuilds("in another namespace", 1)
	s.acquire("a", "2").Release()
	s.wantBuilds("with another digest", 1)
	s.Platform = "upgraded"
	s.acquire("a", "1").Release()
	s.wantBuilds("on another platform", 1)
}

// TestDamagedEnvironmentIsBuiltAgain covers the states that a crash, a user or an upgrade of the system can leave.
func TestDamagedEnvironmentIsBuiltAgain(t *testing.T) {
	for name, damage := range map[string]func(dir string) error{
		"no marker":    func(dir string) error { return os.Remove(filepath.Join(dir, "../..", markerName)) },
		"empty marker": func(dir string) error { return os.Truncate(filepath.Join(dir, "../..", markerName), 0) },
		"deleted":      rmtree.Tree,
		"no interpreter": func(dir string) error {
			return errors.Join(os.Chmod(dir, 0o755), os.Mkdir(dir+"/bin", 0o755), os.Symlink("gone", dir+"/bin/python"))
		},
	} {
		s := newTestStore(t)
		first := s.acquire("a", "1")
		first.Release()
		if err := damage(first.Dir); err != nil {
			t.Fatal(err)
		}
		second := s.acquire("a", "1")
		second.Release()
		s.wantBuilds(name, 2)
		if _, err := os.Stat(first.Dir); err == nil {
			t.Errorf("%s: got %s, want it removed", name, first.Dir)
		}
	}
}

func TestFailedBuildLeavesNothing(t *testing.T) {
	s := newTestStore(t)
	for want, content := range map[string]string{"broken": "", "sheaf.env:2": "A=1\nexport B=2", "sets PATH": "PATH=/x",
		"quotes": `A="a b"`, "D would not": "A=$ORIGIN\nD=${A}/x", "E would not": "E=$SHEAF_SETUP_DIR/lib"} {
		_, err := s.Acquire(t.Context(), "a", "1", func(_ context.Context, dir, _ string) error {
			if content == "" {
				return errors.New("broken")
			}
			return os.WriteFile(filepath.Join(dir, variablesFile), []byte(content), 0o644)
		})
		if files, _ := os.ReadDir(s.Dir); !strings.Contains(fmt.Sprint(err), want) || len(files) > 0 {
			t.Errorf("got %v and files %v, want an error with %q and no files", err, files, want)
		}
	}
}

func TestSetupReplacesItsDirectory(t *testing.T) {
	s := newTestStore(t)
	acquire := func(replace func(dir string) error) (*Environment, error) {
		return s.Acquire(t.Context(), "a", "1", func(_ context.Context, dir, _ string) error {
			return errors.Join(os.Remove(dir), os.WriteFile(dir+".lock", nil, 0o644), replace(dir))
		})
	}
	for name, replace := range map[string]func(string) error{
		"nothing": func(string) error { return nil },
		"a file":  func(dir string) error { return os.WriteFile(dir, nil, 0o644) },
		"a link":  func(dir string) error { return os.Symlink(t.TempDir(), dir) },
	} {
		if _, err := acquire(replace); !strings.Contains(fmt.Sprint(err), "no longer a directory") {
			t.Errorf("%s: got %v, want it refused", name, err)
		}
	}
	env, err := acquire(func(dir string) error { return os.Mkdir(dir, 0o755) })
	if err != nil {
		t.Fatal(err)
	}
	defer env.Release()
	if files, err := os.ReadDir(filepath.Dir(env.Dir)); err != nil || len(files) != 1 {
		t.Errorf("got %v, %v, want only the environment in its parent", files, err)
	}
}

func TestEviction(t *testing.T) {
	s := newTestStore(t)
	s.MaxBytes = 7 << 19 // three environments
	used := s.acquire("a", "used")
	for _, digest := range []string{"kept", "evicted", "kept", "new"} {
		s.acquire("a", digest).Release()
	}
	s.wantBuilds("at first", 4)
	for _, digest := range []string{"used", "kept", "new"} {
		s.acquire("a", digest).Release()
	}
	s.wantBuilds("after the limit was exceeded", 0)
	if freed, err := s.Shrink(1 << 30); err != nil || freed>>20 != 2 {
		t.Errorf("got %d bytes freed, %v, want those of two environments", freed, err)
	}
	if info, err := os.Stat(filepath.Join(used.Dir, "data")); err != nil || info.Mode()&0o222 != 0 {
		t.Errorf("got %v, %v, want a read-only file in the environment that is in use", info, err)
	}
	used.Release()
}

func TestVariables(t *testing.T) {
	s := &driverpb.Start{Env: []string{"A=task", "PATH=/own"}}
	(&Environment{Dir: "/e", variables: []string{"A=setup", "B=setup"}}).Apply(s, "/default")
	if want := []string{"A=task", "B=setup", "PATH=/e/bin:/own", "SHEAF_SETUP_DIR=/e"}; !slices.Equal(s.Env, want) {
		t.Errorf("task: got %q, want %q", s.Env, want)
	}
	scratch := t.TempDir()
	h := Host{TaskPath: "/bin", Environ: []string{"https_proxy=p", "UV_INDEX_URL=i", "UV_CACHE_DIR=c", "CONDA_PREFIX=c", "SHEAF_TOKEN=t",
		"AWS_SECRET_ACCESS_KEY=k", "PATH=/agent"}}
	s, err := h.Start("id", &sheaf.Task{Setup: &sheaf.Setup{}, Env: map[string]string{"A": "task"}}, nil, "/e", scratch)
	want := []string{"PATH=/agent:/bin", "SHEAF_EXECUTION_ID=id", "SHEAF_SETUP_DIR=/e", "UV_INDEX_URL=i",
		"XDG_CACHE_HOME=" + scratch + "/cache", "https_proxy=p"}
	if err != nil || !slices.Equal(s.Env, want) {
		t.Errorf("setup: got %q, %v, want %q", s.GetEnv(), err, want)
	}
}

// TestLocksOfOneNode: where flock holds only within a node, each node deleted the environment that the other was building.
func TestLocksOfOneNode(t *testing.T) {
	s := newTestStore(t)
	s.Shared, s.MaxBytes = true, 1
	var other *Environment
	first, err := s.Acquire(t.Context(), "a", "1", func(_ context.Context, dir, _ string) error {
		home := filepath.Dir(filepath.Dir(dir))
		if err := os.Remove(home + lockSuffix); err != nil { // the other node gets a lock of its own
			return err
		}
		other = s.acquire("a", "1")
		return os.WriteFile(filepath.Join(dir, "data"), nil, 0o666)
	})
	if err != nil {
		t.Fatal(err)
	}
	first.Release()
	other.Release() // a third node cannot see whether it is in use
	s.acquire("a", "2").Release()
	if _, err := os.Stat(filepath.Join(other.Dir, "data")); err != nil || first.Dir != other.Dir {
		t.Errorf("got %s and %s, %v, want one complete environment", first.Dir, other.Dir, err)
	}
}
