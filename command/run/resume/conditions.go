package resume

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/run/request"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
)

// conditionsFile in the state directory has the conditions of the finished items.
const conditionsFile = "conditions"

// conditions are what a run has to know about earlier ones, apart from the journal.
type conditions struct {
	Inherited *envvar.Snapshot // the variables of the oldest finished item
	Table     []byte           // the digest of the last results.csv
	Globs     string           `json:",omitempty"` // their hash; only in records, and not in those of 0.6.0
}

// noteChangedVariables names the variables that have changed since finished items ran, and that are not compared.
func (s State) noteChangedVariables(ui *output.UI, req *request.Request) {
	c := readConditions(s.Dir.Path)
	hasFinished := s.Progress.FinishedTasks() > 0 && !req.Resume.Accept
	if hasFinished && req.InheritsVariables() {
		if names := c.Inherited.Changed(os.Environ(), req.Tasks.Env); len(names) > 0 {
			ui.Notef("variables have changed since finished items ran: %s; if that changes their results, "+phrase.RemedyRerun+", "+
				"and -env NAME to have -resume compare one", phrase.Escape(strings.Join(names, ", ")))
		}
	}
	isFirst := c.Inherited == nil || !hasFinished
	if isFirst && !req.Output.DryRun {
		c.Inherited = envvar.Take(os.Environ())
		s.writeConditions(c)
	}
}

// IsOwnTable reports whether the last run of this command has written this results.csv.
func (s State) IsOwnTable(content []byte) bool {
	sum := sha256.Sum256(content)
	return s.CanResume() && bytes.Equal(readConditions(s.Dir.Path).Table, sum[:])
}

// IsUneditedTable reports whether another command with this -o has written this results.csv, as before an edit of the command line.
func (s State) IsUneditedTable(content []byte) bool {
	sum := sha256.Sum256(content)
	for _, dirs := range s.others {
		for dir := range dirs {
			if bytes.Equal(readConditions(dir).Table, sum[:]) {
				return true
			}
		}
	}
	return false
}

// NoteTable records the results.csv of this run, if it can be resumed.
func (s State) NoteTable(content []byte) {
	if !s.CanResume() {
		return
	}
	c, sum := readConditions(s.Dir.Path), sha256.Sum256(content)
	c.Table = sum[:]
	s.writeConditions(c)
}

func readConditions(dir string) (c conditions) {
	if data, err := os.ReadFile(filepath.Join(dir, conditionsFile)); err == nil {
		_ = json.Unmarshal(data, &c) // it is replaced as a whole
	}
	return c
}

func (s State) writeConditions(c conditions) {
	data, _ := json.Marshal(c) // strings and bytes
	name := s.Path(conditionsFile)
	_ = durable.Replace(name, data) // the journal reports a disk that fails
}
