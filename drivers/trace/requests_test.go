package trace

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/deps"
)

// TestCallsOfRequests: a mark ends the trace of a call. That has what the worker has read before, except for files of earlier items.
func TestCallsOfRequests(t *testing.T) {
	for name, tc := range map[string]struct {
		requests []string // "end a/b" is the mark of a call with the items a and b
		want     []string // the calls of the last request, and then what follows them
	}{
		"no mark":  {[]string{"cat model"}, []string{"read:model"}},
		"no files": {[]string{"end a; end"}, []string{"", "", ""}},
		"own files": {[]string{"cat a.txt d/a.meta; end a.txt; cat b.txt; end b.txt"},
			[]string{"read:a.txt read:d/a.meta", "read:b.txt", ""}},
		"several items": {[]string{"cat a.txt b.txt; end a/b; end c"}, []string{"read:a.txt read:b.txt", "", ""}},
		"only later calls inherit": {[]string{"end a; cat model; test -e no; end b; end c"},
			[]string{"", "probe-absent:no read:model", "probe-absent:no read:model", "probe-absent:no read:model"}},
		"a file of a later item": {[]string{"cat b.txt; end a; end b"}, []string{"read:b.txt", "read:b.txt", "read:b.txt"}},
		"a file of an earlier item, read again": {[]string{"cat a.txt; end a; cat a.txt; end b"},
			[]string{"read:a.txt", "read:a.txt", "read:a.txt"}},
		"across requests": {[]string{"cat model a.txt; end a", "cat b.txt; end b", "end c"}, []string{"read:model", "read:model"}},
		"outputs are not inherited": {[]string{"end a; echo >result; echo >>log; end b; end c"},
			[]string{"", "append:log truncate:result", "", ""}},
		"a file that stays open": {[]string{"exec 3>db; end a; end b; echo x >&3; end c"}, []string{"temp:db", "", "write:db", ""}},
		"a file of the start":    {[]string{"echo >x; test -e " + deps.StartMark + "; echo >y; end a"}, []string{"temp:x truncate:y", ""}},
		"listings": {[]string{"echo d/*; end d; end a; echo d/*; end b"},
			[]string{"list:d probe:d", "", "list:d probe:d", "list:d probe:d"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSlot(t, "mkdir d; touch model a.txt b.txt d/a.meta")
			var trace *deps.Trace
			for _, script := range tc.requests {
				_, _, trace = s.run("end() { test -e "+deps.CallMark+"${1:+/$1}; }; "+script, Ending{Continues: true})
			}
			var got []string
			for _, call := range append(trace.Calls, trace) {
				got = append(got, s.describe(call)+call.Gap)
			}
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

// TestMemoryStaysSmall: a call refers to a few sets, however many calls have added their files.
func TestMemoryStaysSmall(t *testing.T) {
	s := newSlot(t, "touch f{1..64}")
	const script = "for i in {1..64}; do : <f$i; test -e " + deps.CallMark + "; done"
	_, _, trace := s.run(script, Ending{Continues: true})
	if len(trace.Calls) != 64 {
		t.Fatalf("got %d calls, want 64", len(trace.Calls))
	}
	for i, call := range trace.Calls {
		if files := strings.Count(s.describe(call), "read:f"); files != i+1 || len(call.Shared) > 8 || len(call.Accesses) > 0 {
			t.Errorf("call %d: got %d files, %d sets and %v, want %d in at most 8 sets", i, files, len(call.Shared), call.Accesses, i+1)
		}
	}
}

// TestMemoryKeepsEachVersion: a worker that reads a changed file again may still hold its old content.
func TestMemoryKeepsEachVersion(t *testing.T) {
	s := newSlot(t, "")
	var want, got []uint64
	var trace *deps.Trace
	for _, text := range []string{"old", "newer"} {
		check(t, s.command("echo "+text+" >model").Run())
		want = append(want, deps.Disk{}.Stamp(s.dir+"/model", deps.Stamp{}).Content)
		_, _, trace = s.run("cat model", Ending{Continues: true})
	}
	for a := range trace.All(s.sets) {
		if a.Path == "model" {
			got = append(got, a.Stamp.Content)
		}
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("got the contents %v, want %v", got, want)
	}
}
