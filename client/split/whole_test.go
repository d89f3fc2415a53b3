package split

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// tableJob returns a job with a partition per row, and one input.
func tableJob(dir string, columns []string, rows ...[]string) *sheaf.Job {
	return &sheaf.Job{
		Name: "j", Reuse: true, Inputs: []sheaf.Input{{Name: "in", Source: "file://" + dir, Mount: "/in"}},
		Split: &sheaf.Split{Rows: &sheaf.Rows{Columns: columns, Values: rows}},
	}
}

// fingerprintsByKey returns the fingerprints of a job's partitions by their key.
func fingerprintsByKey(t *testing.T, job *sheaf.Job) map[string]shard.Fingerprint {
	t.Helper()
	f, found := shard.NewFingerprinter(job), map[string]shard.Fingerprint{}
	_, err := List(t.Context(), job, nil, source.Config{Files: []source.Root{{Path: "/"}}}, func(v *shard.View) error {
		found[v.Key] = f.Fingerprint(v)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestRowsAreReused: a partition has the same fingerprint as before if its row and the inputs are the same, wherever
// the row and the columns are.
func TestRowsAreReused(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	before := fingerprintsByKey(t, tableJob(dir, []string{"lr", "seed"}, []string{"0.1", "1"}, []string{"0.1", "2"}))
	after := fingerprintsByKey(t, tableJob(dir, []string{"lr", "seed"}, []string{"0.5", "1"}, []string{"0.1", "2"}, []string{"0.1", "1"}))
	for key, p := range before {
		if after[key] != p {
			t.Errorf("row %q moved: got another fingerprint, want the same", key)
		}
	}
	if p := after["0.5\t1"]; p == before["0.1\t1"] || p == before["0.1\t2"] {
		t.Error("new row: got the fingerprint of another row, want its own")
	}
	if moved := fingerprintsByKey(t, tableJob(dir, []string{"seed", "lr"}, []string{"1", "0.1"})); moved["1\t0.1"] != before["0.1\t1"] {
		t.Error("moved columns: got another fingerprint, want the same")
	}
	if other := fingerprintsByKey(t, tableJob(dir, []string{"lr", "size"}, []string{"0.1", "1"})); other["0.1\t1"] == before["0.1\t1"] {
		t.Error("renamed column: got the same fingerprint, want another")
	}
	counted := func(rows ...[]string) map[string]shard.Fingerprint {
		job := tableJob(dir, []string{"lr"}, rows...)
		job.Task.Config = map[string]any{"args": []any{"${item.number}"}}
		return fingerprintsByKey(t, job)
	}
	if counted([]string{"1"})["1"] == counted([]string{"0"}, []string{"1"})["1"] {
		t.Error("moved row whose number the task reads: got the same fingerprint, want another")
	}
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("longer"), 0o644); err != nil {
		t.Fatal(err)
	}
	if changed := fingerprintsByKey(t, tableJob(dir, []string{"lr", "seed"}, []string{"0.1", "1"})); changed["0.1\t1"] == before["0.1\t1"] {
		t.Error("changed input: got the same fingerprint, want another")
	}
}

// TestUploadRows: the manifest has a shard for each row that the function yields, with all inputs.
func TestUploadRows(t *testing.T) {
	for _, inputs := range []int{0, 1} {
		s := &fakeServers{}
		err := upload(t, s, 1, func(j *sheaf.Job) {
			j.Inputs = j.Inputs[:inputs]
			j.Split = &sheaf.Split{Rows: &sheaf.Rows{Columns: []string{"a", "b"}, Values: [][]string{{"x", "1"}, {"new\nline", "caf\xe9"}}}}
		})
		if err != nil {
			t.Fatal(err)
		}
		shards, err := shard.Decode([][]byte{s.chunks[0].Data}, 0, 2)
		if err != nil {
			t.Fatal(err)
		}
		if got := sheaf.RowValues(shards[1].Key); !slices.Equal(got, []string{"new\nline", "caf\xe9"}) || s.seal.Partitions != 2 {
			t.Errorf("%d inputs: got %d partitions and the values %q, want 2 and the second row", inputs, s.seal.Partitions, got)
		}
		if want := []string{"/", "/in"}[inputs]; shards[1].Data[0].Atoms[0].Path != want {
			t.Errorf("%d inputs: got the atom %s, want %s", inputs, shards[1].Data[0].Atoms[0].Path, want)
		}
	}
}

func TestInvalidRows(t *testing.T) {
	broken := errors.New("broken")
	one := func(values ...string) Rows {
		return func(_ context.Context, yield func(rows.Row) error) error {
			return yield(rows.Row{Number: 1, Values: values})
		}
	}
	for want, stored := range map[string]Rows{
		"row 1 has 1 values": one("a"),
		"bytes long":         one("a", strings.Repeat("b", sheaf.MaxRowKey)),
		"no rows":            func(context.Context, func(rows.Row) error) error { return nil },
		"broken":             func(context.Context, func(rows.Row) error) error { return broken },
	} {
		_, err := List(t.Context(), tableJob(t.TempDir(), []string{"a", "b"}), stored, source.Config{Files: []source.Root{{Path: "/"}}},
			func(*shard.View) error { return nil })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// TestWholeInputsHaveNoWarning: a job that reads all of several inputs leaves none of them out.
func TestWholeInputsHaveNoWarning(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	job := tableJob(dir, []string{"n"}, []string{"1"})
	job.Inputs = append(job.Inputs, sheaf.Input{Name: "other", Source: "file://" + dir, Mount: "/other"})
	stats, atoms, err := listWholeInputs(t.Context(), job, source.Config{Files: []source.Root{{Path: "/"}}})
	if err != nil || len(atoms) != 2 || len(stats.Warnings) > 0 {
		t.Errorf("got %d atoms and the warnings %q, %v, want 2 and none", len(atoms), stats.Warnings, err)
	}
}
