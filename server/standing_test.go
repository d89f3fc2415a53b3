package server_test

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// TestStandingOverRegions: a schedule whose runs would wait for regions forever is rejected immediately.
func TestStandingOverRegions(t *testing.T) {
	t.Parallel()
	s, _ := startMember(t, serverSpec{name: "a", id: "a", expect: 1, dir: tempDir(t)})
	<-s.Ready()
	await(t, "the newest level", func() bool { return s.Snapshot().Level() == level.Newest })
	job := sheaf.Job{Name: "j", Namespace: "default", Count: 1, Periodic: &sheaf.Periodic{Cron: "@yearly"}, Retry: sheaf.Retry{Attempts: 1}}
	if x, err := s.PutStanding(t.Context(), job); err != nil || x.Next == nil {
		t.Errorf("got %+v, %v; want a next start", x, err)
	}
	job.Multiregion = &sheaf.Multiregion{Regions: []sheaf.RegionCount{{Name: "eu"}}}
	if _, err := s.PutStanding(t.Context(), job); sheaf.ClassOf(err) != sheaf.Invalid || !strings.Contains(err.Error(), "no federation") {
		t.Errorf("over regions: got %v, want Invalid", err)
	}
}
