package regions

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/sheaf"
)

// requestsFromEverywhere: users reach any region through the agents of any other one, servers and clients alike.
func requestsFromEverywhere(f *federation, t *testing.T) {
	var pairs sync.WaitGroup
	for i, from := range f.regions() {
		for j, to := range f.regions() {
			via := from.Clients[0]
			if (i+j)%2 == 0 {
				via = from.Servers[len(from.Servers)-1] // no leader, where there are several
			}
			if from != to {
				pairs.Go(func() { f.useRegion(t, via, to) })
			}
		}
	}
	pairs.Wait()
}

// useRegion submits a job to a region through an agent of another one, follows its log, waits for its end with a blocking
// read, and downloads its result.
func (f *federation) useRegion(t *testing.T, via *harness.Agent, to *region) {
	c, run := connect(via, to.name, f.rootToken), "from-"+via.Name
	failed := func(step string, err error) bool {
		if err != nil {
			t.Errorf("through %s in region %s: %s: %v", via.Name, to.name, step, err)
		}
		return err != nil
	}
	ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
	defer stop()
	gate := filepath.Join(to.Shared, run)
	const size = 1 << 20
	// The comment makes the upload long.
	job, err := c.Parse(ctx, api.ParseRequest{HCL: fmt.Sprintf(`
job "greet" {
  task "greet" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo one; until [ -e %s ]; do sleep 0.1; done; head -c %d /dev/urandom >$SHEAF_OUTPUT_BYTES/random; `+
		`sha256sum <$SHEAF_OUTPUT_BYTES/random"]
    }
  }
  output "bytes" {
    path = "/bytes"
  }
}
# %s`, gate, size, strings.Repeat("x", 100<<10))})
	if failed("parse a job", err) {
		return
	}
	reply, err := c.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(run), Job: job})
	if failed("submit it", err) {
		return
	}
	if reply.Run.ID != sheaf.RunID(run) || !reply.Created {
		t.Errorf("submitted %s and got %+v", run, reply)
	}
	var log io.ReadCloser
	// The partition has no log before it starts.
	harness.Eventually(harness.Timeout, func() bool {
		log, err = c.Log(ctx, run, 0, api.LogOptions{Follow: true})
		return sheaf.ClassOf(err) != sheaf.NotFound
	})
	if failed("follow its log", err) {
		return
	}
	defer log.Close()
	lines := bufio.NewReader(log)
	if line, err := lines.ReadString('\n'); line != "one\n" {
		t.Errorf("log of %s in %s: got %q (%v), want \"one\\n\"", run, to.name, line, err)
		return
	}
	s, m, err := c.Summary(ctx, run, api.Read{})
	if failed("read its summary", err) {
		return
	}
	if s.Status.Terminal() {
		t.Errorf("%s in %s ended before it was released: %+v", run, to.name, s)
	}
	harness.WriteFile(t, gate, "")
	for start := time.Now(); !s.Status.Terminal(); {
		const wait = 30 * time.Second
		sent := time.Now()
		if s, m, err = c.Summary(ctx, run, api.Read{Index: m.Index, Wait: wait}); failed("wait for a change", err) {
			return
		}
		if elapsed := time.Since(sent); elapsed >= wait {
			t.Errorf("blocking read of %s in %s: timed out after %s, want it to return with the change; %s in total",
				run, to.name, elapsed, time.Since(start))
		}
	}
	digest, err := lines.ReadString('\n')
	if s.Status != sheaf.RunSucceeded || err != nil {
		t.Errorf("%s in %s: got %+v and log line %q (%v), want a success", run, to.name, s, digest, err)
		return
	}
	out := filepath.Join(f.dir, run+"-"+to.name)
	if _, err := f.command(via, "job", "results", "-region", to.name, "-o", out, run); failed("download its result", err) {
		return
	}
	got, err := os.ReadFile(filepath.Join(out, "outputs", "bytes", "random"))
	if sum, _, _ := strings.Cut(digest, " "); err != nil || len(got) != size || fmt.Sprintf("%x", sha256.Sum256(got)) != sum {
		t.Errorf("result of %s in %s: got %d bytes, want those with digest %s (%v)", run, to.name, len(got), sum, err)
	}
}

// remoteRestore: the largest upload, a snapshot, reaches another region intact. Its state is then the one at the time of the
// snapshot.
func remoteRestore(f *federation, t *testing.T) {
	c := connect(f.eu.Clients[0], f.ap.name, f.rootToken)
	ctx, stop := context.WithTimeout(context.Background(), harness.Timeout)
	defer stop()
	put := func(secret string) {
		t.Helper()
		if _, err := c.PutSecret(ctx, "default", secret, api.SecretPut{Value: []byte("x")}); err != nil {
			t.Fatal(err)
		}
	}
	has := func(secret string) bool {
		t.Helper()
		_, _, err := c.Secret(ctx, "default", secret, api.Read{})
		if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
			t.Fatal(err)
		}
		return err == nil
	}
	const before, after = "before-the-snapshot", "after-the-snapshot"
	put(before)
	var saved bytes.Buffer
	if err := c.SaveSnapshot(ctx, &saved); err != nil {
		t.Fatal(err)
	}
	put(after)
	if _, err := c.RestoreSnapshot(ctx, bytes.NewReader(saved.Bytes()[:saved.Len()-1]), false); sheaf.ClassOf(err) != sheaf.Invalid ||
		!has(after) {
		t.Errorf("truncated snapshot: got %v, want it rejected; state unchanged: %v", err, has(after))
	}
	if _, err := c.RestoreSnapshot(ctx, &saved, false); err != nil {
		t.Fatal(err)
	}
	if !has(before) || has(after) {
		t.Errorf("after the restore: got earlier secret = %v and later secret = %v, want true and false",
			has(before), has(after))
	}
}

func pageOfAnotherRegion(f *federation, t *testing.T) {
	jobtest.NeedBrowser(t)
	f.eu.Clients[0].MustRun("job", "run", "-id", "page-eu", "-hold", "-detach", "-exec", "--", "echo", "hello from eu")
	jobtest.Browse(t, "regions.mjs", "PAGE="+f.us.Clients[0].Address, "TOKEN="+f.rootToken,
		fmt.Sprint("TIMEOUT=", harness.Timeout.Milliseconds()))
}
