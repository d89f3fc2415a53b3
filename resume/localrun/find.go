package localrun

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/sheaf"
)

// recordsDir has the records, below a root of the state. The name of each begins with the time at which it was created.
const recordsDir = "commands"

const (
	// maxAge is how long a record is kept after its last change, like the rest of a command's state.
	maxAge = 30 * 24 * time.Hour
	// maxAttached is how many ended commands are kept that were not detached. A script may run thousands.
	maxAttached = 100
	// pruneChance is one in how many commands prunes the records.
	pruneChance = 20
)

// Here is the name of the newest run of the working directory.
const Here = "."

// Create creates the directory of a new record.
func Create() (string, error) {
	parent, err := statedir.Subdir(recordsDir)
	if err != nil {
		return "", err
	}
	if rand.N(pruneChance) == 0 {
		prune(parent, time.Now())
	}
	return os.MkdirTemp(parent, time.Now().UTC().Format("20060102-150405.000000-"))
}

// prune removes old records. It ignores errors: a later command tries again.
func prune(parent string, now time.Time) {
	entries, _ := os.ReadDir(parent)
	attached := 0
	for _, e := range slices.Backward(entries) {
		path := filepath.Join(parent, e.Name())
		info, err := e.Info() // each status changes the time of its directory
		isOld := err == nil && now.Sub(info.ModTime()) > maxAge
		r, err := Read(path)
		isAttachedAndOver := err == nil && !r.Detached && !r.IsRunning()
		if isAttachedAndOver {
			attached++
		}
		if isOld || (isAttachedAndOver && attached > maxAttached) {
			_ = os.RemoveAll(path)
		}
	}
}

// List returns the user's records, the newest first.
func List() []*Record {
	var records []*Record
	for _, root := range statedir.OwnRoots() {
		entries, _ := os.ReadDir(filepath.Join(root, recordsDir)) // it is missing until the first command
		for _, e := range entries {
			if r, err := Read(filepath.Join(root, recordsDir, e.Name())); err == nil {
				records = append(records, r)
			}
		}
	}
	slices.SortFunc(records, func(a, b *Record) int { return b.Submitted.Compare(a.Submitted) })
	return records
}

// FindSimilar returns the newest record of the job with this name, or else the only one whose ID begins with it, or nil.
func FindSimilar(name string) *Record {
	records := List()
	if i := slices.IndexFunc(records, func(r *Record) bool { return r.Name == name }); i >= 0 {
		return records[i]
	}
	records = slices.DeleteFunc(records, func(r *Record) bool { return !strings.HasPrefix(string(r.ID), name) })
	if len(records) != 1 || name == "" {
		return nil
	}
	return records[0]
}

// Find returns the record with an ID, or nil. For [Here] it returns an error instead.
func Find(name string) (*Record, error) {
	matches := func(r *Record) bool { return string(r.ID) == name }
	if name == Here {
		dir, err := workingDir()
		if err != nil {
			return nil, fmt.Errorf("find the working directory: %w", err)
		}
		matches = func(r *Record) bool { return r.Dir == dir }
	}
	records := List()
	if i := slices.IndexFunc(records, matches); i >= 0 {
		return records[i], nil
	}
	if name == Here {
		return nil, sheaf.NotFound.New("no run was started in this directory").WithHint("`agent job list` lists your runs")
	}
	return nil, nil
}
