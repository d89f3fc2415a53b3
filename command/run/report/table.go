package report

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/command/items"
	"github.com/sheaf-run/agent/command/output"
	"github.com/sheaf-run/agent/command/run/place"
	"github.com/sheaf-run/agent/command/run/place/outdir"
	"github.com/sheaf-run/agent/command/run/resume"
	"github.com/sheaf-run/agent/command/run/uptodate"
	"github.com/sheaf-run/agent/command/run/workload"
	"github.com/sheaf-run/agent/internal/resulttable"
	"github.com/sheaf-run/agent/sheaf"
)

// result is the outcome of one row.
type result struct {
	lastLine string
	exitCode int16 // -1 if there is none
	state    sheaf.PartitionState
}

// Table collects the outcomes of a run over rows or a sweep. Rows may be entered concurrently with each other and with one save.
type Table struct {
	work *workload.Work

	mu      sync.Mutex
	results []result           // by item
	saved   *[sha256.Size]byte // the digest of the file that this run has written last; nil before the first
}

// NewTable returns the table of planned work, with the items that earlier runs have finished. It returns nil if the run has none.
func NewTable(w *workload.Work, progress *uptodate.Progress) *Table {
	if !place.HasTable(w) {
		return nil
	}
	t := &Table{work: w, results: slices.Repeat([]result{{exitCode: -1, state: sheaf.PartitionPending}}, w.List.Len())}
	if w.Request.Resume.SkipsItems() {
		t.addEarlier(progress)
	}
	return t
}

func (t *Table) addEarlier(progress *uptodate.Progress) {
	for item := range t.results {
		if progress.State(item) == uptodate.Done {
			t.results[item] = result{state: sheaf.PartitionSucceeded}
		}
	}
	buffer := make([]byte, replayBufferSize)
	for first, stdout := range progress.Stdouts() {
		var line resulttable.LastLine
		_, _ = io.CopyBuffer(&line, stdout, buffer) // the printer reports it
		t.results[t.work.List.Item(first)].lastLine = line.String()
		for _, item := range progress.BatchOf(first) {
			t.results[item].lastLine = line.String()
		}
	}
}

// Add enters the outcome of a partition. stdout writes its stdout.
func (t *Table) Add(e api.Ended, stdout func(io.Writer) error) {
	var line resulttable.LastLine
	_ = stdout(&line) // the printer reports it
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, item := range t.work.Plan.Items(e.Partition) {
		t.results[item] = result{line.String(), int16(e.ExitCode), e.State}
	}
}

// Reject enters that a partition has failed after all.
func (t *Table) Reject(partition int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, item := range t.work.Plan.Items(partition) {
		t.results[item].state = sheaf.PartitionFailed
	}
}

// write writes the table. A last line stays in its own column unless other columns have all of its content. In the final table, what is
// still pending is cancelled.
func (t *Table) write(w io.Writer, isFinal bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := t.work.List
	var keys resulttable.Keys
	for _, r := range t.results {
		keys.Add(r.lastLine)
	}
	table := resulttable.NewWriter(w)
	if err := table.Write(resulttable.Header(list.Columns, keys.Names)); err != nil {
		return err
	}
	for i, r := range t.results {
		if isFinal && r.state == sheaf.PartitionPending {
			r.state = sheaf.PartitionCancelled
		}
		code := ""
		if r.exitCode >= 0 {
			code = strconv.Itoa(int(r.exitCode))
		}
		outcome := slices.Concat([]string{r.state.String(), code}, keys.Cells(r.lastLine))
		for member, end := list.Members(i); member < end; member++ {
			if err := table.Write(slices.Concat(list.Values(member), outcome)); err != nil {
				return err
			}
		}
	}
	return table.Flush()
}

// WasSaved reports whether this run has written results.csv. t may be nil.
func (t *Table) WasSaved() bool { return t != nil && t.saved != nil }

// SaveProgress is Save for a run that continues.
func (t *Table) SaveProgress(ui *output.UI, out *place.Out, state resume.State) error {
	return t.save(ui, out, state, false)
}

// Save writes results.csv. An existing file is moved aside, unless the new one only updates what this command wrote.
func (t *Table) Save(ui *output.UI, out *place.Out, state resume.State) error {
	return t.save(ui, out, state, true)
}

func (t *Table) save(ui *output.UI, out *place.Out, state resume.State, isFinal bool) error {
	var current bytes.Buffer
	if err := t.write(&current, isFinal); err != nil {
		return err
	}
	req, path := t.work.Request, out.Dir.Path(place.TableName)
	var earlier []byte
	if keepsRows := t.work.List.Kind == items.Sweep && req.Resume.SkipsItems(); keepsRows || req.Output.Bucket == nil {
		var err error
		if earlier, err = out.ReadTable(); err != nil {
			return err
		}
	}
	isFromThisRun := t.saved != nil && *t.saved == sha256.Sum256(earlier)
	isUpdate := earlier != nil && (isFromThisRun || state.IsOwnTable(earlier))
	if t.work.List.Kind == items.Sweep {
		merged, others := resulttable.Merge(bytes.NewReader(earlier), bytes.NewReader(current.Bytes()), len(t.work.List.Columns))
		switch {
		case others == 0:
		case !req.Resume.SkipsItems():
			isUpdate = false
		default: // a resumed sweep keeps the rows of the combinations that it leaves out
			current.Reset()
			if err := csv.NewWriter(&current).WriteAll(merged); err != nil {
				return err
			}
			if isFinal && state.Progress.StartsOver() {
				ui.Warnf("%s keeps %s of other combinations, which ran with other code\nto update them, resume the whole sweep",
					strings.TrimSuffix(req.Output.Name(), "/")+"/"+place.TableName, output.Count(others, "row"))
			}
		}
	}
	info, err := os.Stat(path)
	exists := err == nil && info.Mode().IsRegular()
	if exists && !isUpdate && !bytes.Equal(earlier, current.Bytes()) {
		if err := moveAside(ui, out.Dir, path); err != nil {
			return err
		}
	}
	state.NoteTable(current.Bytes())
	t.saved = new(sha256.Sum256(current.Bytes()))
	return out.WriteTable(current.Bytes())
}

// moveAside moves a table to a new directory kept-N, as `agent job run` does.
func moveAside(ui *output.UI, out *outdir.Dir, path string) error {
	for n := 1; ; n++ {
		dir := out.Path("kept-" + strconv.Itoa(n))
		if err := os.Mkdir(dir, 0o777); errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return err
		}
		kept := dir + "/" + place.TableName
		if err := os.Rename(path, kept); err != nil {
			return err
		}
		ui.Warnf("%q was edited, or is not from this command and these items: moved it to %q", path, kept)
		return nil
	}
}
