package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server"
	"github.com/sheaf-run/agent/server/consensus"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLevelIsRaised: the log stays at the level that all servers support, also while one of them is down. Then it rises,
// and older versions reject the data directory. A server that does not support the level cannot join.
func TestLevelIsRaised(t *testing.T) {
	t.Parallel()
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: tempDir(t)})
	<-first.Ready()
	await(t, "the newest level", func() bool { return first.Snapshot().Level() == level.Newest })
	if l := first.Levels(); l.Level != level.Newest || len(l.Blockers) != 0 {
		t.Errorf("got %+v, want the newest level and no blockers", l)
	}
	old, _ := startMember(t, serverSpec{name: "old", id: "old", join: []string{pool.Address()}, limit: new(level.Floor)})
	skipStabilization(t, first)
	fresh, _ := startMember(t, serverSpec{name: "fresh", id: "fresh", join: []string{pool.Address()}})
	await(t, "the fresh server voting", func() bool { return voters(first)["fresh"] })
	await(t, "its level", func() bool { return fresh.Snapshot().Level() == level.Newest })
	if v := voters(first); len(v) != 2 || old.Snapshot().Index() != 0 {
		t.Errorf("got voters %v and the old server at index %d, want two voters and 0", v, old.Snapshot().Index())
	}
}

func TestLevelWaitsForAllServers(t *testing.T) {
	t.Parallel()
	dir, limitedDir := tempDir(t), tempDir(t)
	first, pool := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: dir, limit: new(level.Floor)})
	<-first.Ready()
	skipStabilization(t, first)
	limited, _ := startMember(t, serverSpec{name: "b", id: "b", join: []string{pool.Address()}, dir: limitedDir, limit: new(level.Floor)})
	third, thirdPool := startMember(t, serverSpec{name: "c", id: "c", join: []string{pool.Address()}})
	await(t, "three voters", func() bool { return len(voters(first)) == 3 })
	await(t, "the reports of all", func() bool {
		waits := map[string]server.LevelBlocker{}
		for _, w := range first.Levels().Blockers {
			waits[w.ID] = w
		}
		return len(waits) == 2 && waits["a"].Limited && waits["b"].Reported && waits["b"].Supports == level.Floor
	})
	held := fmt.Sprintf(`"format":%d`, 1+level.Floor)
	if format := dataDirFormat(t, dir); format != held || first.Snapshot().Level() != level.Floor {
		t.Errorf("got %s at level %d, want %s at level %d", format, first.Snapshot().Level(), held, level.Floor)
	}

	// One is upgraded while the other is down: the level waits for it.
	if err := limited.stop(); err != nil {
		t.Fatal(err)
	}
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	restarted, _ := startMember(t, serverSpec{name: "a", id: "a", dir: dir, address: first.address, join: []string{thirdPool.Address()}})
	leader := awaitLeader(t, []*host{restarted, third})
	await(t, "the blocker that is down", func() bool {
		w := leader.Levels().Blockers
		return len(w) == 1 && w[0].ID == "b"
	})
	if l := leader.Snapshot().Level(); l != level.Floor {
		t.Fatalf("while a server is down: got level %d, want %d", l, level.Floor)
	}
	upgraded, _ := startMember(t,
		serverSpec{name: "b", id: "b", dir: limitedDir, address: limited.address, join: []string{thirdPool.Address()}})
	for _, h := range []*host{restarted, third, upgraded} {
		await(t, "the newest level on all", func() bool { return h.Snapshot().Level() == level.Newest })
	}
	newest := fmt.Sprintf(`"format":%d`, 1+level.Newest)
	await(t, "the new format", func() bool { return dataDirFormat(t, dir) == newest && dataDirFormat(t, limitedDir) == newest })
}

// dataDirFormat returns the format that a data directory names.
func dataDirFormat(t *testing.T, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "raft", "identity.json"))
	if err != nil {
		t.Fatal(err)
	}
	content, _, _ := strings.Cut(strings.TrimPrefix(string(b), "{"), ",")
	return content
}

func TestDirectoryOfANewerLevel(t *testing.T) {
	dir := tempDir(t)
	if err := os.MkdirAll(filepath.Join(dir, "raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	content := `{"format":99,"server":"a","region":"test","opened":true,"sum":"00000000"}`
	if err := os.WriteFile(filepath.Join(dir, "raft", "identity.json"), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := consensus.ReadIdentity(nil, dir, "a", "test")
	if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(),
		fmt.Sprint("was written by a newer version: its format is 99, and this version reads up to ", 1+level.Newest)) {
		t.Errorf("a directory of level 98: got %v, want Invalid", err)
	}
}

// TestLevelLimit: a max_level outside the supported levels is rejected before any file changes.
func TestLevelLimit(t *testing.T) {
	for _, limit := range []int{level.First, level.Floor - 1, level.Newest + 1} {
		dir := t.TempDir()
		_, err := server.New(server.Config{ID: "a", Region: "test", DataDir: dir, MaxLevel: &limit})
		if sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), fmt.Sprint("max_level is ", limit)) {
			t.Errorf("max_level %d: got %v, want Invalid", limit, err)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("max_level %d: got the files %v, %v, want none", limit, files, err)
		}
	}
}
