package uptodate

import (
	"bufio"
	"encoding/gob"
	"errors"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/resume/journal"
)

// tasksFile has the plan of a run that may become an orphan: a savedPlan, and then each savedItem, savedUnit and Task.
const tasksFile = "tasks"

type savedPlan struct {
	Plan    Plan // without its functions
	Started int64
	Tasks   int
}

type savedItem struct {
	Name         string
	Repeat       int64
	Version      uint64
	Paths, Named []string
}

type savedUnit struct {
	First, End int
	Key        string
}

// Task is a partition of a run.
type Task struct {
	Units []int32
	Out   string // its path below -o
}

// SaveTasks saves what OpenOrphan needs to know about this run.
func (r *Recorder) SaveTasks(count int, task func(partition int) Task) error {
	plan := r.run.plan
	f, err := os.OpenFile(filepath.Join(r.run.dir, tasksFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	encoder := gob.NewEncoder(w)
	put := func(v any) {
		if err == nil {
			err = encoder.Encode(v)
		}
	}
	put(savedPlan{*plan, r.run.started, count})
	for i := range plan.Items {
		item := savedItem{Name: plan.Name(i), Repeat: r.run.repeats[int32(i)], Paths: plan.Paths(i), Named: plan.namedGlobs(i)}
		if plan.Objects {
			item.Version = plan.Version(i)
		}
		put(item)
	}
	for unit := range plan.Units {
		first, end := plan.Range(unit)
		put(savedUnit{first, end, plan.Key(unit)})
	}
	for partition := range count {
		put(task(partition))
	}
	return errors.Join(err, w.Flush(), f.Close())
}

// ForgetTasks removes what SaveTasks has saved in a state directory.
func ForgetTasks(dir string) { _ = os.Remove(filepath.Join(dir, tasksFile)) } // it counts only for its run

// savedRun is the content of tasksFile.
type savedRun struct {
	savedPlan
	items []savedItem
	units []savedUnit
	tasks []Task
}

// readSavedRun reads the plan of the last run in a journal.
func readSavedRun(dir string, h *journal.History) (*savedRun, error) {
	f, err := os.Open(filepath.Join(dir, tasksFile))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	decoder := gob.NewDecoder(f)
	s := &savedRun{}
	if err := decoder.Decode(&s.savedPlan); err != nil {
		return nil, err
	}
	if !h.Exists() || h.LastRun().Start != s.Started {
		return nil, errors.New("another run has followed it")
	}
	if s.items, err = decodeAll[savedItem](decoder, s.Plan.Items); err != nil {
		return nil, err
	}
	if s.units, err = decodeAll[savedUnit](decoder, s.Plan.Units); err != nil {
		return nil, err
	}
	s.tasks, err = decodeAll[Task](decoder, s.Tasks)
	return s, err
}

func decodeAll[T any](decoder *gob.Decoder, count int) (values []T, err error) {
	for range count {
		var value T
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

// plan returns the saved plan with its functions.
func (s *savedRun) plan() Plan {
	p := s.Plan
	p.Remote = true // 0.3.0 did not save that
	p.Name = func(i int) string { return s.items[i].Name }
	p.Paths = func(i int) []string { return s.items[i].Paths }
	p.Version = func(i int) uint64 { return s.items[i].Version }
	p.Named = func(i int) []string { return s.items[i].Named }
	p.Range = func(unit int) (int, int) { return s.units[unit].First, s.units[unit].End }
	p.Key = func(unit int) string { return s.units[unit].Key }
	return p
}

func (s *savedRun) repeats() map[int32]int64 {
	repeats := map[int32]int64{}
	for i, item := range s.items {
		if item.Repeat != 0 {
			repeats[int32(i)] = item.Repeat
		}
	}
	return repeats
}

// namedGlobs yields the paths that the command derives from each item.
func (s *savedRun) namedGlobs(yield func([]string) bool) {
	for _, item := range s.items {
		if !yield(item.Named) {
			return
		}
	}
}
