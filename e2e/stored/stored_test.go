package stored

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

var record = flag.String("record", "", "first write the archive of a release, given as `VERSION=BINARY`")

func TestMain(m *testing.M) { harness.Suite{}.Main(m) }

// wordsJob has a split, a secret, a retry and both kinds of merges. Every release accepts it.
const wordsJob = `job "words" {
  input "words" {
    source = "%s"
    mount  = "/words"
  }
  split { glob = "/*" }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-ec", <<-E
        test "$WORD" = abracadabra
        test $SHEAF_PARTITION_INDEX$SHEAF_ATTEMPT != 11
        cat $SHEAF_INPUT_WORDS/* | tee $SHEAF_OUTPUT_PAGES/$SHEAF_PARTITION_INDEX $SHEAF_OUTPUT_BOOK/book
      E
      ]
    }
    secret "word" { env = "WORD" }
  }
  output "book" {
    path  = "/book"
    merge = "concat"
  }
  output "pages" { path = "/pages" }
  retry { delay = "10ms" }
}`

const failingJob = `job "fails" {
  count = 1
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo no luck >&2; exit 7"]
    }
  }
  retry { attempts = 1 }
}`

// keepRuns is a retention of a century, because the runs in the archives get older each day.
const keepRuns = `retention { age = "876000h" }`

const execOnly = `drivers = ["exec"]`

// newAgent returns a server with a client that may read a directory.
func newAgent(t *testing.T, files string, serverSettings ...string) *harness.Agent {
	server := harness.ServerBlock(append(serverSettings, keepRuns)...)
	client := harness.ClientBlock(execOnly, fmt.Sprintf("file_root %q {}", files))
	return harness.NewAgent(t, harness.Config{Name: "stored", Body: server + client})
}

// openArchive starts an agent on the data directory in an archive.
func openArchive(t *testing.T, archive string) *harness.Agent {
	t.Helper()
	a := newAgent(t, harness.TempDir(t))
	if err := unpack(archive, a.DataDir); err != nil {
		t.Fatal(err)
	}
	a.Start()
	waitForLevel(t, a, level.Newest)
	waitForClient(t, a)
	return a
}

// restoreInNewCluster starts an agent on an empty data directory, and restores a snapshot. Its client has no outputs.
func restoreInNewCluster(t *testing.T, snapshot string) *harness.Agent {
	t.Helper()
	a := newAgent(t, harness.TempDir(t))
	a.Start()
	waitForLevel(t, a, level.Newest)
	a.MustRun("operator", "snapshot", "restore", "-force", snapshot)
	waitForLevel(t, a, level.Floor) // the clients in the snapshot hold it there until they count as down
	return a
}

// restoreInOwnCluster opens the data directory in an archive, and restores a snapshot of the same cluster.
func restoreInOwnCluster(t *testing.T, archive, snapshot string) *harness.Agent {
	t.Helper()
	a := openArchive(t, archive)
	a.MustRun("operator", "snapshot", "restore", snapshot)
	waitForLevel(t, a, level.Newest)
	waitForClient(t, a)
	return a
}

// waitForClient waits until the client has registered. Before that, the server requests outputs from the port in the stored state.
func waitForClient(t *testing.T, a *harness.Agent) {
	t.Helper()
	harness.WaitFor(t, "the client has registered its address", func() bool {
		nodes, err := harness.Probe(func(ctx context.Context) ([]sheaf.Node, error) {
			list, _, err := a.API.Nodes(ctx, api.Read{})
			return list, err
		})
		return err == nil && len(nodes) == 1 && nodes[0].Address == a.RPCAddress()
	})
}

// waitForLevel waits until the log has at least a level.
func waitForLevel(t *testing.T, a *harness.Agent, lowest int) {
	t.Helper()
	harness.WaitFor(t, "the level has risen", func() bool {
		levels, err := harness.Probe[api.Levels](a.API.Levels)
		return err == nil && levels.Level >= lowest
	})
}

// eachArchive runs a parallel subtest for each archive in a directory.
func eachArchive(t *testing.T, dir string, test func(t *testing.T, archive string)) {
	archives, _ := filepath.Glob(filepath.Join(dir, "*.tar.gz")) // the pattern is valid
	if len(archives) == 0 {
		t.Fatalf("got no archives in %s, want at least one", dir)
	}
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), ".tar.gz"), func(t *testing.T) {
			t.Parallel()
			test(t, archive)
		})
	}
}

func writeJob(t *testing.T, hcl string) string {
	path := filepath.Join(t.TempDir(), "job.hcl")
	harness.WriteFile(t, path, hcl)
	return path
}

// recordRelease writes the data directory of a release that was killed, with a snapshot and later entries in its log.
func recordRelease(t *testing.T, version, binary string) {
	files := harness.TempDir(t)
	for name, content := range map[string]string{"a": "one\n", "b": "two\n", "c": "three\n"} {
		harness.WriteFile(t, filepath.Join(files, name), content)
	}
	a := newAgent(t, files)
	a.Binary = binary
	a.Start()
	cli, job := harness.Command{Binary: binary, Env: a.Env(), Stdin: "abracadabra"}, writeJob(t, fmt.Sprintf(wordsJob, "file://"+files))
	cli.MustRun(t, "secret", "put", "word")
	cli.MustRun(t, "job", "run", "-id", "in-snapshot", job)
	cli.MustRun(t, "operator", "snapshot", "save", filepath.Join(t.TempDir(), "backup"))
	a.Stop()
	a.Start()
	cli.MustRun(t, "job", "run", "-id", "in-log", job)
	if r := cli.Run("job", "run", "-id", "failed", writeJob(t, failingJob)); r.Code != 3 {
		t.Fatalf("got exit code %d, want 3\n%s", r.Code, r.Stderr)
	}
	a.Kill()
	pack(t, filepath.Join("testdata", version+".tar.gz"), a.DataDir)
}

func TestDataOfReleasesOpens(t *testing.T) {
	if version, binary, ok := strings.Cut(*record, "="); ok {
		recordRelease(t, version, binary)
	}
	eachArchive(t, "testdata", func(t *testing.T, archive string) {
		a := openArchive(t, archive)
		checkRuns(t, a)
		runOnStoredData(t, a)
		a.Stop()
		a.Start()
		checkRuns(t, a)
	})
}

// TestSnapshotsOfReleasesRestore restores the snapshot in each raft directory, which has the format of a saved one.
func TestSnapshotsOfReleasesRestore(t *testing.T) {
	eachArchive(t, "testdata", func(t *testing.T, archive string) {
		dir := t.TempDir()
		if err := unpack(archive, dir); err != nil {
			t.Fatal(err)
		}
		snapshots, _ := filepath.Glob(filepath.Join(dir, "server/raft/snapshots/*.snap")) // the pattern is valid
		if len(snapshots) != 1 {
			t.Fatalf("got the snapshots %q, want one", snapshots)
		}
		t.Run("own cluster", func(t *testing.T) {
			a := restoreInOwnCluster(t, archive, snapshots[0])
			checkRestoredRuns(t, a)
			checkResult(t, a, "in-snapshot")
			runOnStoredData(t, a)
		})
		t.Run("new cluster", func(t *testing.T) { checkRestoredRuns(t, restoreInNewCluster(t, snapshots[0])) })
	})
}

// TestStoredResultsGetCopies adds a client to the last release that made no second copies.
func TestStoredResultsGetCopies(t *testing.T) {
	t.Parallel()
	a := openArchive(t, "testdata/0.9.0.tar.gz")
	c := &harness.Cluster{T: t, Servers: []*harness.Agent{a}, Clients: []*harness.Agent{
		harness.StartAgent(t, harness.Config{Name: "added", Join: []string{a.GossipAddress()}, Body: harness.ClientBlock(execOnly)}),
	}}
	c.WaitNodes()
	c.WaitCopies()
	checkTwoCopies(t, c, "in-snapshot", "in-log")
}

// runOnStoredData runs a job that needs the release's secret, and reads the release's result.
func runOnStoredData(t *testing.T, a *harness.Agent) {
	t.Helper()
	a.MustRun("job", "run", "-id", "new", writeJob(t, fmt.Sprintf(wordsJob, "job://in-snapshot/pages")))
	checkResult(t, a, "new")
}

func listRuns(t *testing.T, a *harness.Agent) (runs []sheaf.RunStub) {
	t.Helper()
	harness.WaitFor(t, "the agent lists its runs", func() bool {
		var err error
		runs, err = harness.Probe(func(ctx context.Context) ([]sheaf.RunStub, error) {
			list, _, err := a.API.Runs(ctx, api.Read{})
			return list, err
		})
		return err == nil
	})
	return runs
}

func checkRestoredRuns(t *testing.T, a *harness.Agent) {
	t.Helper()
	runs := listRuns(t, a)
	if len(runs) != 1 || runs[0].ID != "in-snapshot" || runs[0].Status != sheaf.RunSucceeded || runs[0].Partitions.Succeeded != 3 {
		t.Errorf("got the runs %+v, want only in-snapshot, with three successful partitions", runs)
	}
}

func checkRuns(t *testing.T, a *harness.Agent) {
	t.Helper()
	checkResult(t, a, "in-snapshot")
	checkResult(t, a, "in-log")
	if got := a.Status("failed"); got.Status != sheaf.RunFailed || got.Partitions.Failed != 1 {
		t.Errorf("got the status %s and %+v, want one failed partition", got.Status, got.Partitions)
	}
	if got := a.MustRun("job", "logs", "-stderr", "failed/0"); !strings.HasSuffix(got, "| no luck\n") {
		t.Errorf("got the log %q, want that of the release", got)
	}
}

func checkResult(t *testing.T, a *harness.Agent, run string) {
	t.Helper()
	out := filepath.Join(t.TempDir(), "result")
	a.MustRun("job", "results", "-o", out, run)
	for name, want := range map[string]string{
		"stdout": "one\ntwo\nthree\n", "outputs/book/book": "one\ntwo\nthree\n", "outputs/pages/0": "one\n", "outputs/pages/2": "three\n",
	} {
		if got := harness.ReadFile(t, out, name); got != want {
			t.Errorf("%s: %s: got %q, want %q", run, name, got, want)
		}
	}
}

func pack(t *testing.T, archive, dir string) {
	harness.Command{Binary: "tar"}.MustRun(t, "-czf", archive, "--hard-dereference", "--owner=0", "--group=0", "-C", dir, ".")
}

// unpack writes the directories and files of an archive. Its links led to temporary files of the killed agent.
func unpack(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	stream, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for files := tar.NewReader(stream); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		path, mode := filepath.Join(dir, h.Name), h.FileInfo().Mode()
		content, err := io.ReadAll(files)
		switch {
		case err != nil:
		case mode.IsDir():
			err = os.MkdirAll(path, mode.Perm()|0o700)
		case mode.IsRegular():
			err = os.WriteFile(path, content, mode.Perm())
		}
		if err != nil {
			return err
		}
	}
}
