package server_test

import (
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// acrossRegions returns a job over regions, each with a number of partitions or all with 0.
func acrossRegions(unreachable string, grace time.Duration, counts map[string]int) func(*sheaf.Job) {
	return func(j *sheaf.Job) {
		j.Multiregion = &sheaf.Multiregion{Unreachable: unreachable, Grace: sheaf.Duration(grace)}
		total := 0
		for _, name := range []string{"ap", "eu", "us"} {
			if n, ok := counts[name]; ok {
				j.Multiregion.Regions = append(j.Multiregion.Regions, sheaf.RegionCount{Name: name, Count: n})
				total += n
			}
		}
		if total > 0 {
			j.Count = total
		}
	}
}

// client starts a fake client of a region.
func (r *region) client(id string) *fakeClient {
	f := newFakeClient(r.t, r.host, id, succeed)
	f.region = "global"
	return f.connect(nil)
}

// assignedCount returns how many partitions of a run were assigned to a fake client.
func assignedCount(f *fakeClient, run sheaf.RunID) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for w := range f.assigned {
		if w.run == run {
			n++
		}
	}
	return n
}

func TestRunOverRegions(t *testing.T) {
	t.Parallel()
	eu := startRegion(t, "eu")
	us := startRegion(t, "us", eu)
	inEU, inUS := eu.client("a"), us.client("b")
	us.submit(t, "fixed", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"eu": 300, "us": 200})))
	r := us.awaitStatus(t, "fixed", sheaf.RunSucceeded)
	if c := r.Counts(); c.Succeeded != 500 || assignedCount(inEU, "fixed") != 300 || assignedCount(inUS, "fixed") != 200 {
		t.Errorf("got counts %+v, %d in eu and %d in us; want 500, 300 and 200",
			c, assignedCount(inEU, "fixed"), assignedCount(inUS, "fixed"))
	}
	share := eu.awaitStatus(t, "fixed", sheaf.RunSucceeded)
	if share.Share == nil || share.Share.Home != "us" {
		t.Errorf("got share %+v in eu, want one with home us", share.Share)
	}

	us.submit(t, "free", job(count(2000), acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"eu": 0, "us": 0})))
	us.awaitStatus(t, "free", sheaf.RunSucceeded)
	if a, b := assignedCount(inEU, "free"), assignedCount(inUS, "free"); a+b != 2000 || a == 0 || b == 0 {
		t.Errorf("got %d partitions in eu and %d in us, want 2000 over both", a, b)
	}
}

// TestInfeasibleShareIsReturned: a region without a node for the task gives its share back, and others run it.
func TestInfeasibleShareIsReturned(t *testing.T) {
	t.Parallel()
	eu := startRegion(t, "eu")
	us := startRegion(t, "us", eu)
	us.client("able")
	us.submit(t, "r", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"eu": 30, "us": 20})))
	r := us.awaitStatus(t, "r", sheaf.RunSucceeded)
	if c := r.Counts(); c.Succeeded != 50 {
		t.Errorf("got counts %+v, want 50 succeeded", c)
	}
}
