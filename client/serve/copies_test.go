package serve_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/client/serve"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// damagedStore has three partitions of run r. The file of 1 and the log of 2 have a wrong byte, which keeps their sizes.
func damagedStore(t *testing.T) *store.Store {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	st, err := store.Open(dir, store.Options{})
	must(err)
	t.Cleanup(func() { st.Close() })
	run, err := st.Run("r")
	must(err)
	for i := range 3 {
		key, content := store.Key{Partition: i, Attempt: 1}, fmt.Append(nil, "file of ", i)
		dirs, err := run.OutputDirs(key, []string{"out"})
		logs, logsErr := run.Logs(key)
		must(err, logsErr)
		_, err = logs.Write(false, bytes.Repeat(fmt.Append(nil, "log of ", i), 1<<15)) // too long for the record
		manifest := output.Manifest{Files: []sheaf.File{
			{Output: "out", Path: "f", Mode: 0o644, Size: int64(len(content)), SHA256: fmt.Sprintf("%x", sha256.Sum256(content))}}}.Encode()
		must(err, os.WriteFile(dirs[0].Host+"/f", content, 0o644), run.Append(store.Record{Partition: i, Attempt: 1,
			Outcome: sheaf.OutcomeSucceeded, Started: time.UnixMilli(1), Manifest: manifest, Digest: sha256.Sum256(manifest)}, logs))
	}
	must(st.Sync(), filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		data, _ := os.ReadFile(path) // a directory has none
		if i := max(bytes.Index(data, []byte("file of 1")), bytes.Index(data, []byte("log of 2"))); i >= 0 {
			data[i]++
			return os.WriteFile(path, data, 0o644)
		}
		return err
	}))
	return st
}

// TestCheckFindsDamage: a node confirmed outputs that it had only by name, and the other node dropped the intact copy.
func TestCheckFindsDamage(t *testing.T) {
	node := serveStore(t, damagedStore(t), func(s *serve.Source) {
		s.FindMissing = func(*wire.Expected) (*wire.Lacking, error) {
			return &wire.Lacking{Outputs: &wire.Executions{Run: "r"}}, nil
		}
	})
	all := &wire.Executions{Run: "r", First: []uint32{0}, Count: []uint32{3}, Attempt: []uint32{1}}
	report, err := node.Check(t.Context(), &wire.Expected{Outputs: all})
	if err != nil {
		t.Fatal(err)
	}
	var got []int
	for partition := range report.Outputs.All() {
		got = append(got, partition)
	}
	if !slices.Equal(got, []int{1, 2}) {
		t.Errorf("got the partitions %v, want 1 and 2", got)
	}
}

func TestDamagedLogIsReported(t *testing.T) {
	reports := make(chan string, 10)
	node := serveStore(t, damagedStore(t), func(s *serve.Source) {
		s.ReportMissing = func(run sheaf.RunID, partition int, attempt uint32, reason string) {
			reports <- fmt.Sprintf("%s %d@%d: %s", run, partition, attempt, reason)
		}
	})
	for name, read := range map[string]func(partition uint32) error{
		"log": func(p uint32) error {
			return drain(node.ReadLog(t.Context(), &wire.ReadLogRequest{Run: "r", Partition: p, Attempt: 1}))
		},
		"records": func(p uint32) error {
			return drain(node.ReadRecords(t.Context(),
				&wire.ReadRecordsRequest{Run: "r", First: []uint32{p}, Count: []uint32{1}, Attempt: []uint32{1}, Logs: true}))
		},
	} {
		if err := read(0); err != nil || len(reports) > 0 {
			t.Fatalf("intact %s: got %v and %d reports, want neither", name, err, len(reports))
		}
		if err := read(2); status.Code(err) != codes.DataLoss || len(reports) != 1 {
			t.Fatalf("damaged %s: got %v and %d reports, want DataLoss and one", name, err, len(reports))
		}
		if got, want := <-reports, "r 2@1: a log of it is damaged"; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}
