package donefile

import (
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
)

// TestOpenRejectsLiveRun: a run that outlives its command finishes items that the list is missing, and those would run twice.
func TestOpenRejectsLiveRun(t *testing.T) {
	for name, c := range map[string]struct{ hasRunEnded, isKilled bool }{
		"live run":                  {false, false},
		"live run, killed command":  {false, true},
		"ended run":                 {true, false},
		"ended run, killed command": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			ui := &output.UI{Stdout: io.Discard, Stderr: io.Discard}
			req := &request.Request{Done: request.Done{File: filepath.Join(t.TempDir(), "load.done")}}
			first, err := Open(ui, req)
			if err != nil {
				t.Fatal(err)
			}
			err = errors.Join(first.Begin(), first.NoteRun("load-7"))
			if c.hasRunEnded {
				err = errors.Join(err, first.NoteRun(""))
			}
			if !c.isKilled {
				err = errors.Join(err, first.End(true))
			}
			first.Close()
			if err != nil {
				t.Fatal(err)
			}
			for attempt := range 2 { // a rejected command must keep the record, and release the lock
				next, err := Open(ui, req)
				next.Close()
				if c.hasRunEnded && err != nil {
					t.Errorf("attempt %d: got %v, want no error", attempt, err)
				} else if !c.hasRunEnded && (err == nil || !strings.Contains(err.Error(), "run load-7")) {
					t.Errorf("attempt %d: got %v, want an error that names run load-7", attempt, err)
				}
			}
		})
	}
}
