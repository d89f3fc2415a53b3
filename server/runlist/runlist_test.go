package runlist

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// change adds, changes or deletes a random run. Some changes are aborted.
func change(s *state.Store, random *rand.Rand, runs int) {
	t := s.Begin(s.Snapshot().Index()+1, 1)
	id := sheaf.RunID(fmt.Sprintf("r%d", random.IntN(runs)))
	switch r := t.Run(id); {
	case r == nil:
		t.InsertRun(&state.Run{ID: id, Status: sheaf.RunPending,
			Job: &sheaf.Job{Name: "job", Namespace: []string{"a", "b"}[random.IntN(2)]}})
	case random.IntN(4) == 0:
		t.DeleteRun(r, &state.Tombstone{Run: id})
	default:
		r.Change().Status = []sheaf.RunStatus{sheaf.RunRunning, sheaf.RunFailed, sheaf.RunSucceeded}[random.IntN(3)]
	}
	if random.IntN(10) == 0 {
		t.Abort()
	} else {
		t.Commit()
	}
}

func TestListsEqualAScan(t *testing.T) {
	random := seeded.Rand(1, 2)
	s := state.New(new(state.MemoryChunks))
	var lists Lists
	queries := []Query{{Namespace: "*"}, {Namespace: "a", Prefix: "r1"}, {Namespace: "*", Filter: "failed"},
		{Namespace: "b", Name: "other"}}
	for round := range 600 {
		changes := random.IntN(12)
		if round == 300 {
			changes = 40_000 // more than snapshots remember
		}
		for range changes {
			change(s, random, 60)
		}
		q := queries[random.IntN(len(queries))]
		passes := func(r *state.Run) bool { return q.Filter == "" || r.Status == sheaf.RunFailed }
		if round%7 == 0 { // a read that fails must not make the list skip changes
			_ = lists.Read(t.Context(), s.Snapshot, q, func(*state.Run) (bool, error) {
				return false, errors.New("no")
			}, func(*state.Snapshot, []Entry) {})
		}
		var got, want []string
		for _, r := range slices.SortedFunc(s.Snapshot().Runs(), func(a, b *state.Run) int { return cmp.Compare(a.Created, b.Created) }) {
			if q.Selects(r) && passes(r) {
				want = append(want, fmt.Sprint(r.ID, r.Job.Namespace, r.Status))
			}
		}
		err := lists.Read(t.Context(), s.Snapshot, q, func(r *state.Run) (bool, error) {
			return passes(r), nil
		}, func(_ *state.Snapshot, all []Entry) {
			for _, e := range all {
				got = append(got, fmt.Sprint(e.ID, e.Namespace.Value(), e.Status.Value()))
			}
		})
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("round %d, %+v: %v\n got %v\nwant %v", round, q, err, got, want)
		}
	}
}

func TestOnlyChangedRunsAreMatched(t *testing.T) {
	random := seeded.Rand(3, 4)
	s := state.New(new(state.MemoryChunks))
	var lists Lists
	for _, changes := range []int{1000, 3, 0} {
		for range changes {
			change(s, random, 1000)
		}
		matched := 0
		err := lists.Read(t.Context(), s.Snapshot, Query{Namespace: "*", Filter: "x"}, func(*state.Run) (bool, error) {
			matched++
			return true, nil
		}, func(*state.Snapshot, []Entry) {})
		if err != nil || matched > changes {
			t.Errorf("got %d calls of match after %d changes (%v), want at most one per change", matched, changes, err)
		}
	}
	for i := range 2 * maxLists {
		lists.list(Query{Prefix: fmt.Sprint(i)})
	}
	if len(lists.lists) > maxLists {
		t.Errorf("got %d cached lists, want at most %d", len(lists.lists), maxLists)
	}
}
