package power

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// ackTracker submits runs and remembers everything that the agent has acknowledged.
type ackTracker struct {
	*agent
	kinds []jobKind

	mu    sync.Mutex
	runs  []*ackedRun
	count int
}

// ackedRun is what the agent has reported of a run.
type ackedRun struct {
	id         string
	kind       jobKind
	partitions map[int]sheaf.Partition // committed outputs
	result     string                  // digest of the sealed result
	published  bool
	checked    bool // after a later start
}

// submitters is the number of runs in progress.
const submitters = 4

// work submits runs until stop, and follows them.
func (w *ackTracker) work(ctx context.Context) (wait func()) {
	var g sync.WaitGroup
	for range submitters {
		g.Go(func() {
			for ctx.Err() == nil {
				w.follow(ctx)
			}
		})
	}
	return g.Wait
}

// follow submits a run and notes what becomes of it.
func (w *ackTracker) follow(ctx context.Context) {
	w.mu.Lock()
	k := w.kinds[w.count%len(w.kinds)]
	w.count++
	id := fmt.Sprintf("%s-%d", k.name, w.count)
	w.mu.Unlock()
	if _, err := w.API.Submit(ctx, api.SubmitRequest{ID: sheaf.RunID(id), Job: k.forRun(id)}); err != nil {
		return
	}
	s := &ackedRun{id: id, kind: k, partitions: map[int]sheaf.Partition{}}
	w.mu.Lock()
	w.runs = append(w.runs, s)
	w.mu.Unlock()
	for index := uint64(0); ctx.Err() == nil; {
		sum, m, err := w.API.Summary(ctx, id, api.Read{Index: index})
		if err != nil {
			return
		}
		index = m.Index
		list, _, err := w.API.Partitions(ctx, id, api.Read{})
		if err != nil {
			return
		}
		w.mu.Lock()
		for _, p := range list {
			if p.State == sheaf.PartitionSucceeded {
				s.partitions[p.Index] = p
			}
		}
		s.result, s.published = sum.ResultSHA, sum.Published != ""
		w.mu.Unlock()
		if sum.Status.Terminal() {
			if sum.Status != sheaf.RunSucceeded {
				w.T.Errorf("run %s: got %+v, want it to succeed", id, sum)
			}
			return
		}
	}
}

// tally is how much was acknowledged.
type tally struct{ runs, outputs, results, published int }

func (w *ackTracker) tally(unchecked bool) (n tally) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.runs {
		if unchecked && s.checked {
			continue
		}
		n.runs++
		n.outputs += len(s.partitions)
		if s.result != "" {
			n.results++
		}
		if s.published {
			n.published++
		}
	}
	return n
}

// check compares the agent's state with everything that it acknowledged, either since the last check or ever. Runs that
// had not ended must end well.
func (w *ackTracker) check(all bool) {
	w.T.Helper()
	for _, s := range w.runs {
		if s.checked && !all {
			continue
		}
		if err := w.checkRun(s); err != nil {
			w.T.Errorf("run %s: %v", s.id, err)
		}
		s.checked = true
	}
	for line := range strings.Lines(w.Log()) {
		if strings.Contains(line, "level=ERROR") {
			w.T.Errorf("error after the restart: %s", line)
		}
	}
}

// checkRun waits until a run has ended and checks it.
func (w *ackTracker) checkRun(s *ackedRun) error {
	var sum sheaf.RunSummary
	for index := uint64(0); !sum.Status.Terminal(); {
		var m api.Meta
		var err error
		sum, err = harness.Call(func(ctx context.Context) (sheaf.RunSummary, error) {
			var sum sheaf.RunSummary
			sum, m, err = w.API.Summary(ctx, s.id, api.Read{Index: index})
			return sum, err
		})
		if err != nil {
			return err
		}
		index = m.Index
	}
	if sum.Status != sheaf.RunSucceeded || s.result != "" && sum.ResultSHA != s.result {
		return fmt.Errorf("it was acknowledged with result %q, and is %+v", s.result, sum)
	}
	partitions, err := harness.Call(func(ctx context.Context) ([]sheaf.Partition, error) {
		list, _, err := w.API.Partitions(ctx, s.id, api.Read{})
		return list, err
	})
	if err != nil || len(partitions) != s.kind.partitions {
		return fmt.Errorf("it has %d partitions, want %d (%w)", len(partitions), s.kind.partitions, err)
	}
	for i, acked := range s.partitions {
		if p := partitions[i]; p.State != sheaf.PartitionSucceeded || p.Attempt != acked.Attempt || p.Output != acked.Output {
			return fmt.Errorf("the output of partition %d was acknowledged as %+v, and is %+v", i, acked, p)
		}
	}
	return errors.Join(w.checkOutputs(s), w.checkLogs(s), w.checkPublication(s))
}

// checkOutputs reads every file of the result.
func (w *ackTracker) checkOutputs(s *ackedRun) error {
	want := s.kind.files(s.id)
	var files []sheaf.File
	_, err := harness.Call(func(ctx context.Context) (struct{}, error) {
		return struct{}{}, w.API.Result(ctx, s.id, func(f sheaf.File) error {
			if f.Output == "out" {
				files = append(files, f)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	if len(files) != len(want) {
		return fmt.Errorf("its result has %d files, want %d", len(files), len(want))
	}
	for _, f := range files {
		if len(f.Parts) != 1 || f.SHA256 != digest(want[f.Path]) {
			return fmt.Errorf("file %s is %+v", f.Path, f)
		}
		got, err := readAll(func(ctx context.Context) (io.ReadCloser, error) {
			return w.API.File(ctx, s.id, f.Parts[0], f.Output, f.Path, 0)
		})
		if err != nil || got != want[f.Path] {
			return fmt.Errorf("file %s is %q, want %q (%w)", f.Path, got, want[f.Path], err)
		}
	}
	return nil
}

// checkLogs reads the stdout of every partition.
func (w *ackTracker) checkLogs(s *ackedRun) error {
	for i := range s.kind.partitions {
		got, err := readAll(func(ctx context.Context) (io.ReadCloser, error) { return w.API.Log(ctx, s.id, i, api.LogOptions{}) })
		if want := s.kind.stdout(s.id, i); err != nil || got != want {
			return fmt.Errorf("stdout of partition %d has %d bytes, want %d (%w)", i, len(got), len(want), err)
		}
	}
	return nil
}

// checkPublication reads the published files from the disk.
func (w *ackTracker) checkPublication(s *ackedRun) error {
	if !s.kind.publishes {
		return nil
	}
	dir := filepath.Join(w.publishDir(), s.id)
	content, err := os.ReadFile(filepath.Join(dir, publish.ManifestName))
	var m publish.Manifest
	if err == nil {
		err = json.Unmarshal(content, &m)
	}
	if err != nil {
		return fmt.Errorf("its published manifest: %w", err)
	}
	list, err := os.ReadFile(filepath.Join(dir, m.List))
	if err != nil || digest(string(list)) != m.ListSHA256 {
		return fmt.Errorf("its published list of files has digest %s, want %s (%w)", digest(string(list)), m.ListSHA256, err)
	}
	got := map[string]string{}
	for line := range strings.Lines(string(list)) {
		var f publish.File
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			return err
		}
		if f.Output != "out" {
			continue
		}
		content, err := os.ReadFile(filepath.Join(dir, f.Name))
		if err != nil {
			return err
		}
		got[f.Path] = string(content)
	}
	if want := s.kind.files(s.id); !maps.Equal(got, want) {
		return fmt.Errorf("published were %v, want %v", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
	return nil
}

func readAll(open func(context.Context) (io.ReadCloser, error)) (string, error) {
	return harness.Call(func(ctx context.Context) (string, error) {
		body, err := open(ctx)
		if err != nil {
			return "", err
		}
		defer body.Close()
		b, err := io.ReadAll(body)
		return string(b), err
	})
}
