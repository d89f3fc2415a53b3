package publish

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// publishLatest publishes an empty result of a run that was submitted with an index. Two runs share each millisecond.
func publishLatest(t *testing.T, dir string, index int) error {
	p, run := openDestination(t, dir), sheaf.RunID(fmt.Sprint("r", index))
	in := Input{Run: run, Attempt: 1, Submitted: time.UnixMilli(int64(1 + index/2)), Manifest: strings.NewReader(""), Dir: t.TempDir()}
	if _, err := Write(t.Context(), p, in); err != nil {
		return err
	}
	if err := Finish(t.Context(), p, run, 1, ""); err != nil {
		return err
	}
	return SetLatest(t.Context(), p, run, uint64(index))
}

// TestLatest: the run that was submitted last wins, whichever ends last.
func TestLatest(t *testing.T) {
	dir := t.TempDir()
	for _, together := range [][]int{{1, 2, 3, 4, 5, 7}, {6}, {0}} {
		var runs sync.WaitGroup
		for _, index := range together {
			runs.Go(func() {
				if err := publishLatest(t, dir, index); err != nil {
					t.Error(err)
				}
			})
		}
		runs.Wait()
		data, _ := os.ReadFile(filepath.Join(dir, LatestName))
		if latest, err := decodeLatest(data); err != nil || latest.Run != "r7" {
			t.Errorf("after %v: got %s (%v), want run r7", together, data, err)
		}
		if got, err := filepath.EvalSymlinks(filepath.Join(dir, currentName)); !strings.HasSuffix(got, "/r7/1/outputs") {
			t.Errorf("after %v: got a link to %q (%v), want the outputs of r7", together, got, err)
		}
	}
	if hidden, _ := filepath.Glob(dir + "/.*"); len(hidden) > 0 {
		t.Errorf("got %q, want no hidden files", hidden)
	}
}

// TestBackfillKeepsLatest: a run for 2024-03-10 is submitted on that day, and another one a day later.
func TestBackfillKeepsLatest(t *testing.T) {
	submitted := time.Date(2024, 3, 10, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct{ firstDay, job, day, want string }{
		"a backfill":           {"2024-03-10", "j", "2024-03-01", "r0"},
		"the same day again":   {"2024-03-10", "j", "2024-03-10", "r1"},
		"the next day":         {"2024-03-10", "j", "2024-03-11", "r1"},
		"another job":          {"2024-03-10", "k", "2024-03-01", "r1"},
		"no date":              {"2024-03-10", "j", "all", "r1"},
		"a date in the future": {"2042-03-10", "j", "2024-03-11", "r1"},
	} {
		runs := []Input{{Run: "r0", Job: "j", Submitted: submitted, Params: &sheaf.Params{"day": c.firstDay}},
			{Run: "r1", Job: c.job, Submitted: submitted.Add(24 * time.Hour), Params: &sheaf.Params{"day": c.day}}}
		for _, order := range [][]int{{0, 1}, {1, 0}} {
			dir := t.TempDir()
			for _, i := range order {
				p, in := openDestination(t, dir), runs[i]
				in.Attempt, in.Manifest, in.Dir = 1, strings.NewReader(""), t.TempDir()
				_, err := Write(t.Context(), p, in)
				err = errors.Join(err, Finish(t.Context(), p, in.Run, 1, ""), SetLatest(t.Context(), p, in.Run, uint64(i)))
				if err != nil {
					t.Fatal(err)
				}
			}
			data, _ := os.ReadFile(filepath.Join(dir, LatestName))
			if latest, err := decodeLatest(data); err != nil || string(latest.Run) != c.want {
				t.Errorf("%s, ending in the order %v: got %s (%v), want %s", name, order, latest.Run, err, c.want)
			}
		}
	}
}

func TestLatestKeepsForeignFiles(t *testing.T) {
	for _, name := range []string{LatestName, currentName} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), []byte("{}"), 0o644); err != nil {
			t.Fatal(err)
		}
		err := publishLatest(t, dir, 1)
		if got, _ := os.ReadFile(filepath.Join(dir, name)); sheaf.ClassOf(err) != sheaf.Conflict || string(got) != "{}" {
			t.Errorf("%s: got %v and %q, want a conflict and the file unchanged", name, err, got)
		}
	}
}
