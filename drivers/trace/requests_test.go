package trace

import (
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/userfiles/deps"
)

// TestCallsOfRequests: a mark ends the trace of a call. That has what the worker has read before, except for the files of earlier items
// in whose place it uses its own.
func TestCallsOfRequests(t *testing.T) {
	for name, tc := range map[string]struct {
		requests []string // "end a/b" is the mark of a call with the items a and b
		want     []string // the calls of the last request, and then what follows them
	}{
		"no mark":  {[]string{"cat model"}, []string{"read:model"}},
		"no files": {[]string{"end a; end"}, []string{"", "", ""}},
		"own files": {[]string{"cat a.txt d/a.meta; end a.txt; cat b.txt d/b.meta; end b.txt"},
			[]string{"read:a.txt read:d/a.meta", "read-absent:d/b.meta read:b.txt", ""}},
		"a kind of file that only an earlier call has read": {[]string{"cat a.txt d/a.meta; end a.txt; cat b.txt; end b.txt"},
			[]string{"read:a.txt read:d/a.meta", "read:b.txt read:d/a.meta", ""}},
		"a cached file of the same value": {[]string{"cat model a.txt; end model/a.txt; cat b.txt; end model/b.txt"},
			[]string{"read:a.txt read:model", "read:b.txt read:model", ""}},
		"several items": {[]string{"cat a.txt b.txt; end a/b; end c"}, []string{"read:a.txt read:b.txt", "read:a.txt read:b.txt", ""}},
		"numbers within names": {[]string{"cat x1_7; end 1/7; cat x2_7; end 2/7"},
			[]string{"read-absent:x1_7", "read-absent:x2_7", ""}},
		"equal names in other directories": {[]string{"cat x/r; end x$'\x1f'r; cat y/r; end y$'\x1f'r"},
			[]string{"read-absent:x/r", "read-absent:y/r", ""}},
		"only later calls inherit": {[]string{"end a; cat model; test -e no; end b; end c"},
			[]string{"", "probe-absent:no read:model", "probe-absent:no read:model", "probe-absent:no read:model"}},
		"a file of a later item": {[]string{"cat b.txt; end a; end b"}, []string{"read:b.txt", "read:b.txt", "read:b.txt"}},
		"a file of the start with an item's name": {[]string{"cat a.txt; test -e " + deps.StartMark + "; end a; cat b.txt; end b"},
			[]string{"read:a.txt", "read:a.txt read:b.txt", "read:a.txt"}},
		"across requests": {[]string{"cat model a.txt; end a", "cat b.txt; end b"}, []string{"read:b.txt read:model", "read:model"}},
		"outputs are not inherited": {[]string{"end a; echo >result; echo >>log; end b; end c"},
			[]string{"", "append:log truncate:result", "", ""}},
		"a file that stays open": {[]string{"exec 3>db; end a; end b; echo x >&3; end c"}, []string{"temp:db", "", "write:db", ""}},
		"a file of the start":    {[]string{"echo >x; test -e " + deps.StartMark + "; echo >y; end a"}, []string{"temp:x truncate:y", ""}},
		"unique names in listed directories": {[]string{"cat p1/*; end p1; cat p2/*; end p2"},
			[]string{"list:p1 probe:p1 read:p1/17.dcm read:p1/setup.json", "list:p2 probe:p2 read:p1/setup.json read:p2/42.dcm", ""}},
		"a probe beside a kept file": {[]string{"echo p1/*; cat p1/setup.json; end p1; echo p2/*; test -e p2/more.json; end p2"},
			[]string{"list:p1 probe:p1 read:p1/setup.json", "list:p2 probe-absent:p2/more.json probe:p2 read:p1/setup.json", ""}},
		"equal names, of which only the first was listed": {[]string{"cat p1/*.json; end p1; cat p2/setup.json; end p2"},
			[]string{"list:p1 probe:p1 read:p1/setup.json", "list:p1 probe:p1 read-absent:p2/setup.json", ""}},
		"equal names, of which only the second was listed": {[]string{"cat p2/setup.json; end p2; cat p1/*.json; end p1"},
			[]string{"read-absent:p2/setup.json", "list:p1 probe:p1 read:p1/setup.json", ""}},
		"own files in a listed directory of both": {[]string{"cat p3/a*; end p3/a; cat p3/b*; end p3/b"},
			[]string{"list:p3 probe:p3 read:p3/a.csv", "list:p3 probe:p3 read:p3/b.csv", ""}},
		"a kept file of another item in a listed directory of both": {[]string{"cat p3/a*; end p3/a; cat p3/b*; end p3/c"},
			[]string{"list:p3 probe:p3 read:p3/a.csv", "list:p3 probe:p3 read:p3/a.csv read:p3/b.csv", ""}},
		"unique names that repeat their directory's": {[]string{"cat r/x/*; end r$'\x1f'x; cat r/y/*; end r$'\x1f'y"},
			[]string{"list:r/x probe:r/x read:r/x/x_17.dcm", "list:r/y probe:r/y read:r/y/y_42.dcm", ""}},
		"unique names without a listing": {[]string{"cat p1/17.dcm; end p1; cat p2/42.dcm; end p2"},
			[]string{"read:p1/17.dcm", "read:p1/17.dcm read:p2/42.dcm", ""}},
		"a kept listing of the same value": {[]string{"echo d/* p1/*; end d/p1; echo p2/*; end d/p2"},
			[]string{"list:d list:p1 probe:d probe:p1", "list:d list:p2 probe:d probe:p2", ""}},
		"listings": {[]string{"echo d/*; end d; echo e/*; end e; end a"},
			[]string{"list:d probe:d", "list:e probe:e", "list:d list:e probe:d probe:e", ""}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSlot(t, "mkdir -p d e p1 p2 p3 r/{x,y}; "+
				"touch model a.txt b.txt d/a.meta p1/17.dcm p1/setup.json p2/42.dcm p3/{a,b}.csv r/x/x_17.dcm r/y/y_42.dcm")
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

// TestCallsAreNotQuadratic: neither a value that all items have, nor values that libraries have in their names, make calls grow.
func TestCallsAreNotQuadratic(t *testing.T) {
	s := newSlot(t, "")
	const script = "for i in {1..300}; do test -e lib$i.so.all; done; " +
		"for i in {1..300}; do test -e all/$i.csv; test -e " + deps.CallMark + "/all/$i; done"
	_, _, trace := s.run(script, Ending{Continues: true})
	last := trace.Calls[len(trace.Calls)-1]
	got := s.describe(last)
	// A library may come with its pattern and with its value, but no more often.
	libraries := strings.Count(strings.Join(slices.Compact(strings.Fields(got)), " "), ".so")
	if strings.Count(got, ".csv") != 1 || libraries != 300 || strings.Count(got, ".so") > 2*300 ||
		len(last.Accesses)+len(last.Shared) > 12 {
		t.Errorf("got %d accesses and %d sets with %s, want a few with one table and all libraries",
			len(last.Accesses), len(last.Shared), got)
	}
}

// TestManyListedNames: more unique names than are kept apart displace no other pattern, and a call that reads none inherits them all.
func TestManyListedNames(t *testing.T) {
	s := newSlot(t, "mkdir a b c; touch a/x{1..100}.dcm b/y{1..100}.dcm c/z{1..100}.dcm a.meta c.meta")
	const script = "end() { test -e " + deps.CallMark + "/$1; }; cat a.meta a/*; end a; cat b/*; end b; cat c.meta c/*; end c; end d"
	_, _, trace := s.run(script, Ending{Continues: true})
	var got [][2]int
	for _, call := range trace.Calls {
		got = append(got, [2]int{strings.Count(s.describe(call), ".dcm"), strings.Count(s.describe(call), ".meta")})
	}
	if want := [][2]int{{100, 1}, {100, 1}, {100, 1}, {300, 2}}; !slices.Equal(got, want) {
		t.Errorf("got %v images and other files, want %v", got, want)
	}
}

// TestEvictedNamesMakeRoom: once unique names have gone unused for long, a listed file keeps the pattern of its name again.
func TestEvictedNamesMakeRoom(t *testing.T) {
	s := newSlot(t, "mkdir a b c; touch a/x{1..100}.dcm {b,c}/setup.json")
	const script = "end() { test -e " + deps.CallMark + "/$1; }; cat a/*; end a; for i in {1..70}; do end idle; done; " +
		"cat b/*; end b; cat c/setup.json; end c"
	_, _, trace := s.run(script, Ending{Continues: true})
	got := s.describe(trace.Calls[len(trace.Calls)-1])
	if setups, images := strings.Count(got, ".json"), strings.Count(got, ".dcm"); setups != 1 || images != 100 {
		t.Errorf("got %d JSON files and %d images, want 1 and 100", setups, images)
	}
}

// TestManyFilesOfValue: a call depends on all files that its worker has read under its own values, and on none of other values.
func TestManyFilesOfValue(t *testing.T) {
	for name, tc := range map[string]struct {
		script string
		want   int // files of the last call
	}{
		"a large directory":    {"cat ref/* a/*; end ref/a; cat b/*; end ref/b", 101},
		"a value of all items": {"for i in {1..100}; do cat $i/all.txt; end $i/all; done 2>&-; cat b/all.txt; end b/100/all", 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSlot(t, "mkdir ref a b; touch ref/r{1..100}x.txt a/x.txt b/y.txt")
			_, _, trace := s.run("end() { test -e "+deps.CallMark+"/$1; }; "+tc.script, Ending{Continues: true})
			last := trace.Calls[len(trace.Calls)-1]
			if got := strings.Count(s.describe(last), ".txt"); got != tc.want || last.Gap != "" {
				t.Errorf("got %d files and the gap %q, want %d and none", got, last.Gap, tc.want)
			}
		})
	}
}
