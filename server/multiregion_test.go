package server_test

import (
	"fmt"
	"strings"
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

// TestLegacyClientsGetNoMultiregionWork: clients of 0.1.0 get no work of runs over several regions, neither at home nor elsewhere, and
// continue with all other runs.
func TestLegacyClientsGetNoMultiregionWork(t *testing.T) {
	t.Parallel()
	eu := startRegion(t, "eu")
	us := startRegion(t, "us", eu)
	var legacy []*fakeClient
	for _, r := range []*region{eu, us} {
		f := newFakeClient(t, r.host, "legacy", succeed)
		f.region, f.legacy = "global", true
		legacy = append(legacy, f.connect(nil))
		r.submit(t, "alone", job(count(10)))
		r.awaitStatus(t, "alone", sheaf.RunSucceeded)
		if n := assignedCount(f, "alone"); n < 10 {
			t.Errorf("run in one region: got %d assigned partitions, want 10", n)
		}
	}
	us.submit(t, "both", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"eu": 100, "us": 100})))
	await(t, "the run waits for newer clients in both regions", func() bool {
		e, err := us.Explain("both", -1)
		return err == nil && strings.Count(fmt.Sprint(e.Summary), "does not support this job: upgrade it") == 2
	})
	eu.client("newer")
	us.client("newer")
	us.awaitStatus(t, "both", sheaf.RunSucceeded)
	for _, f := range legacy {
		if n := assignedCount(f, "both"); n > 0 {
			t.Errorf("run over regions: got %d assigned executions, want 0", n)
		}
	}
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

// TestRegionsNeedTheLevel: what older versions cannot read is rejected before it is logged, with the servers that hold the
// level back.
func TestRegionsNeedTheLevel(t *testing.T) {
	t.Parallel()
	first := 0
	eu := &region{t: t, name: "eu", dir: tempDir(t), authority: "eu", limit: &first}
	eu.start()
	const want = "need level 1 of the log, and it is at level 0, held back by "
	before := eu.Snapshot().Index()
	_, err := eu.Submit(t.Context(), "r", job(acrossRegions(sheaf.UnreachableWait, time.Minute, map[string]int{"eu": 1, "us": 1})))
	if sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "runs over several regions "+want) {
		t.Errorf("a run: got %v, want Conflict", err)
	}
	_, _, _, err = eu.CreateToken(t.Context(), sheaf.Token{Name: "x", Type: sheaf.TokenManagement, Global: true}, 0)
	if sheaf.ClassOf(err) != sheaf.Conflict || !strings.Contains(err.Error(), "global tokens "+want) {
		t.Errorf("a global token: got %v, want Conflict", err)
	}
	if now := eu.Snapshot().Index(); now != before {
		t.Errorf("got %d new entries, want 0", now-before)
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
