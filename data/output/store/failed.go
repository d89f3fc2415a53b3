package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/rmtree"
	"github.com/sheaf-run/agent/sheaf"
)

// Outputs of failed attempts are kept apart from the others, and for a limited time:
//
//	runs/<run>/failed/<partition>.<attempt>/<output>/…
//	runs/<run>/failed/<partition>.<attempt>.jsonl      their manifest; written last
//
// They need not survive a crash.
const (
	failedDir      = "failed"
	manifestSuffix = ".jsonl"
)

// KeepFailed keeps the output files of a failed attempt, as listed in their manifest.
func (r *Run) KeepFailed(k Key, manifest output.Manifest) error {
	to := r.attemptDir(failedDir, k)
	err := os.Mkdir(filepath.Dir(to), 0o700)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.Rename(r.attemptDir("out", k), to)
	}
	if err == nil {
		err = os.WriteFile(to+manifestSuffix, manifest.Encode(), 0o600)
	}
	if err != nil {
		return wrapIOError("keep the output of "+string(sheaf.NewExecutionID(r.id, k.Partition, k.Attempt)), r.dir, err)
	}
	return nil
}

// Failed lists the attempts whose outputs KeepFailed has kept, in order.
func (r *Run) Failed() ([]Key, error) {
	entries, err := os.ReadDir(filepath.Join(r.dir, failedDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list outputs of failed attempts of run %s: %w", r.id, err)
	}
	var keys []Key
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), manifestSuffix); ok {
			if k, ok := parseKey(name); ok {
				keys = append(keys, k)
			}
		}
	}
	slices.SortFunc(keys, func(a, b Key) int { return cmp.Or(a.Partition-b.Partition, cmp.Compare(a.Attempt, b.Attempt)) })
	return keys, nil
}

// FailedManifest reads the encoded manifest of a failed attempt's output. The error has class NotFound if the output is
// not kept.
func (r *Run) FailedManifest(k Key) ([]byte, error) {
	b, err := os.ReadFile(r.attemptDir(failedDir, k) + manifestSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, r.notFound(k)
	}
	return b, err
}

// deleteFailed deletes the output of a failed attempt.
func (r *Run) deleteFailed(k Key) error {
	dir := r.attemptDir(failedDir, k)
	if err := os.Remove(dir + manifestSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return rmtree.Tree(dir)
}

// failedOutput is a kept output of any run.
type failedOutput struct {
	run     *Run
	key     Key
	modTime time.Time
}

// DropFailed deletes outputs of failed attempts that were stored before the given time, and then the oldest of the others until it has
// freed the given bytes. It returns how many bytes it has freed.
func (s *Store) DropFailed(ctx context.Context, before time.Time, bytes int64) (freed int64, err error) {
	ids, err := s.Runs()
	if err != nil {
		return 0, err
	}
	var all []failedOutput
	for _, id := range ids {
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
		dir := filepath.Join(s.path("runs"), string(id), failedDir)
		entries, err := os.ReadDir(dir)
		if err != nil {
			continue // most runs have none
		}
		r, err := s.Run(id)
		if err != nil {
			return 0, err
		}
		for _, e := range entries {
			name := strings.TrimSuffix(e.Name(), manifestSuffix)
			k, ok := parseKey(name)
			info, err := e.Info()
			if err != nil || !ok || name == e.Name() && exists(filepath.Join(dir, name+manifestSuffix)) {
				continue // listed with its manifest
			}
			all = append(all, failedOutput{r, k, info.ModTime()})
		}
	}
	slices.SortFunc(all, func(a, b failedOutput) int { return a.modTime.Compare(b.modTime) })
	for _, o := range all {
		if !o.modTime.Before(before) && freed >= bytes {
			break
		}
		if data, err := o.run.FailedManifest(o.key); err == nil {
			if m, err := output.Decode(data); err == nil {
				freed += m.Bytes
			}
		}
		if err := o.run.deleteFailed(o.key); err != nil {
			return freed, fmt.Errorf("delete the output of failed attempt %s: %w",
				sheaf.NewExecutionID(o.run.id, o.key.Partition, o.key.Attempt), err)
		}
	}
	return freed, nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
