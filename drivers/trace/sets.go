package trace

import (
	"maps"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/userfiles/deps"
)

const (
	// maxSets bounds the sets of inputs in a run, because each task is compared with all.
	maxSets = 64
	// minSetSize is the size from which a further set is worth its place.
	minSetSize = 8
)

// set is a list that many traces refer to. The lock of its run guards uses.
type set struct {
	id    deps.SetID
	files []deps.Access
	uses  int // by tasks that have succeeded
}

func newSet(files []deps.Access) *set { return &set{id: deps.NewSetID(files), files: files} }

// attach adds a set to those that a trace carries, if the receiver may not have it. Even the trace of a success can be lost, so
// the first, second, fourth, eighth and so on carry it.
func (s *set) attach(carried deps.Sets, succeeded bool) {
	if next := s.uses + 1; next&s.uses == 0 {
		carried[s.id] = s.files
	}
	if succeeded {
		s.uses++
	}
}

// share removes the inputs that a task has in common with earlier ones, and returns the sets that have them. r must be locked.
func (r *run) share(inputs map[string]deps.Access) (shared []*set) {
	isMissing := func(a deps.Access) bool {
		own, found := inputs[a.Path]
		return !found || own.Use != a.Use || !own.Stamp.Equal(a.Stamp)
	}
	take := func(s *set) {
		for _, a := range s.files {
			delete(inputs, a.Path)
		}
		shared = append(shared, s)
	}
	for _, s := range r.sets {
		if !slices.ContainsFunc(s.files, isMissing) {
			take(s)
		}
	}
	if len(r.sets) == maxSets {
		return shared
	}
	common := slices.DeleteFunc(slices.Collect(maps.Values(inputs)), func(a deps.Access) bool {
		key := deps.Mix(xxh3.HashString(a.Path), uint64(a.Use), uint64(a.Stamp.Kind), a.Stamp.Content)
		isNew := !r.inputs[key]
		store(r.inputs, key, true)
		return isNew
	})
	if len(common) >= minSetSize || len(common) > 0 && len(r.sets) == 0 {
		deps.SortAccesses(common)
		r.sets = append(r.sets, newSet(common))
		take(r.sets[len(r.sets)-1])
	}
	return shared
}
