package ipfs

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/cache"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/sheaf"
)

// blockCounter counts the requests for each block of a gateway.
type blockCounter struct {
	mu       sync.Mutex
	requests map[string]int
}

func (c *blockCounter) count(_ http.ResponseWriter, block []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests[string(block)]++
	return false
}

func (c *blockCounter) checkOnce(t *testing.T) {
	t.Helper()
	for _, n := range c.requests {
		if n > 1 {
			t.Fatalf("got %d requests for one of %d blocks, want 1", n, len(c.requests))
		}
	}
}

// TestShardsAreReadOnce: each concurrent open read all shards of the directory again.
func TestShardsAreReadOnce(t *testing.T) {
	files := map[string]string{}
	for i := range 1000 {
		files[fmt.Sprintf("%0240d", i)] = fmt.Sprint(i)
	}
	counter := &blockCounter{requests: map[string]int{}}
	gateway, root := startGateway(t, files, counter.count)
	src := open(t, "ipfs://"+root.String(), gateway)
	var opens errgroup.Group
	for i := range 20 {
		opens.Go(func() error {
			_, err := readFile(t, src, fmt.Sprintf("%0240d", i))
			return err
		})
	}
	if err := opens.Wait(); err != nil {
		t.Fatal(err)
	}
	counter.checkOnce(t)
}

// TestBlocksAreCached: sources of one node share blocks, and do not depend on the copies being intact.
func TestBlocksAreCached(t *testing.T) {
	repeated := strings.Repeat("x", 3<<20)
	counter := &blockCounter{requests: map[string]int{}}
	gateway, root := startGateway(t, map[string]string{"d/a": repeated + "a", "d/b": repeated + "b"}, counter.count)
	dir := t.TempDir()
	blocks, err := cache.Open(dir, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	opener, err := Opener(Options{Gateways: []string{gateway}, Cache: blocks})
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) {
		t.Helper()
		src, err := opener("ipfs://" + root.String())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := readFile(t, src, "d/"+name); err != nil || got != repeated+name {
			t.Fatalf("%s: got %d bytes and %v, want its content", name, len(got), err)
		}
	}
	read("a")
	read("b")
	counter.checkOnce(t)
	copies, _ := filepath.Glob(dir + "/*")
	for _, path := range copies {
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("corrupt"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	read("a")
}

// TestNeedlessEntriesAreNotFetched: a listing fetched the first block of every file that has several, or a CID of version 0.
func TestNeedlessEntriesAreNotFetched(t *testing.T) {
	counter := &blockCounter{requests: map[string]int{}}
	gateway, root := startGateway(t, map[string]string{"a": strings.Repeat("a", 2<<20), "b": strings.Repeat("b", 2<<20)}, counter.count)
	listed := sourcetest.List(t, open(t, "ipfs://"+root.String(), gateway), source.Scope{Needs: func(p string) bool { return p == "a" }})
	if len(listed) != 2 || listed[0].Size != 2<<20 || listed[1] != (sheaf.Entry{Path: "b"}) {
		t.Errorf("got %+v, want the file a and only the name b", listed)
	}
	if len(counter.requests) != 2 {
		t.Errorf("got %d blocks, want those of the directory and of a", len(counter.requests))
	}
}

func TestUserGateway(t *testing.T) {
	gateway, root := startGateway(t, map[string]string{"a": "text"}, nil)
	home, repository := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("IPFS_PATH", "")
	t.Setenv(gatewayVariable, "")
	opener, err := Opener(Options{User: true})
	if err != nil {
		t.Fatal(err)
	}
	check := func(when, wantErr string) {
		t.Helper()
		src, err := opener("ipfs://" + root.String())
		if err == nil {
			_, err = readFile(t, src, "a")
		}
		if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
			t.Errorf("%s: got %v, want %q", when, err, wantErr)
		}
	}
	write := func(dir string) {
		t.Helper()
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "gateway"), []byte(gateway+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	check("without a gateway", "IPFS_GATEWAY is not set")
	write(filepath.Join(home, ".ipfs"))
	check("once the daemon runs", "")
	t.Setenv("IPFS_PATH", repository)
	check("with another repository", repository)
	write(repository)
	check("once its daemon runs", "")
	t.Setenv(gatewayVariable, "127.0.0.1:8080")
	check("with an invalid variable", "not a valid URL")
	t.Setenv("IPFS_PATH", t.TempDir())
	t.Setenv(gatewayVariable, gateway)
	check("with the variable", "")
}
