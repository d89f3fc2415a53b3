package httpapi

import (
	"context"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

func TestFilters(t *testing.T) {
	run := sheaf.RunStub{ID: "a-1", Name: "a", Status: sheaf.RunFailed, Priority: 60,
		Partitions: sheaf.PartitionCounts{Total: 10, Failed: 2}, Submitted: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
	for src, want := range map[string]bool{
		``:                      true,
		`status == "failed"`:    true,
		`status != "failed"`:    false,
		`priority > 50`:         true,
		`partitions.failed > 5`: false,
		`status == "failed" && (priority < 10 || partitions.total == 10)`: true,
		`error == ""`:                                     true, // although its JSON form omits it
		`error == "waiting for input"`:                    false,
		`name != "[[[[[[[[(((((((((--------!!!!"`:         true,
		`priority + 1 > "60" && name != "1e99999999"`:     true,
		`partitions[status] == 2`:                         true,
		`[partitions][*].total == [10]`:                   true,
		strings.Repeat(`(id == "a-b") || `, 20) + `false`: false,
		`started == null`:                                 true,
		`submitted == "2026-01-02T03:04:05Z"`:             true,
	} {
		f, err := ParseFilter(src)
		if err != nil {
			t.Errorf("%s: %v", src, err)
			continue
		}
		if got, err := f.Match(run); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", src, got, err, want)
		}
	}
	for _, bad := range []string{`status ==`, strings.Repeat("(", 5000), `[for x in y : x]`, strings.Repeat("a", 2000)} {
		if _, err := ParseFilter(bad); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%.30q: got %v, want an invalid error", bad, err)
		}
	}
	for _, bad := range []string{`status`, `nope == 1`, `priority + 1`, `file("/etc/shadow") == ""`} {
		f, err := ParseFilter(bad)
		if err == nil {
			_, err = f.Match(run)
		}
		if sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%q passed: %v", bad, err)
		}
	}
}

// costlyFilters would each take seconds or gigabytes for one item.
var costlyFilters = []string{
	"[for\ta in [1,2] : a] == []", "[for\na in [1,2] : a] == []", "[for/**/a in [1,2] : a] == []", "{for\ta in [1] : a => a} == {}",
	"\"%{for\ta in [1,2]}x%{endfor}\" == \"\"", "[[1],[1]][*][[[0],[0]][*][0][0]] == []",
	`1e99999999 == 1`, `1e-99999999 + 1 > 0`, `"x${1e99999999}" == ""`, `"1e99999999" + 1 > 0`, `name + 1 > 0`, `-name == 1`,
	`name % 7 == 1`, `[1][name] == 1`, `[1]["1e99999999"] == 1`, `[1][1e99999999] == 1`, `1e300 * 1e300 * 1e300 > 0`,
	`1e999999999 % 7 == 1`,
	strings.Repeat("!", 500) + "true", strings.Repeat("-(", 200) + "1",
}

// A loop with a tab after its "for" passed a check of the bytes, and took seconds for each item.
func TestCostlyFiltersAreRejected(t *testing.T) {
	for _, src := range costlyFilters {
		f, err := ParseFilter(src)
		if err == nil {
			_, err = f.Match(sheaf.RunStub{Name: "1e99999999"})
		}
		if err == nil || !strings.Contains(err.Error(), "too complex") && !strings.Contains(err.Error(), "out of range") {
			t.Errorf("%.60q: got %v, want an error about its cost", src, err)
		}
	}
}

// FuzzFilter: no filter panics, or allocates more than its length justifies.
func FuzzFilter(f *testing.F) {
	for _, src := range costlyFilters {
		f.Add(src)
	}
	f.Add(`status == "failed" && partitions.total * 2 > priority`)
	f.Fuzz(func(t *testing.T, src string) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if filter, err := ParseFilter(src); err == nil {
			_, _ = filter.Match(sheaf.RunStub{Name: "1e99999999"})
		}
		runtime.ReadMemStats(&after)
		if got := after.TotalAlloc - before.TotalAlloc; got > 64<<20 {
			t.Errorf("%q: got %d bytes allocated, want at most 64 MiB", src, got)
		}
	})
}

func TestPagesCoverAListOnce(t *testing.T) {
	type item struct {
		ID string `json:"id"`
	}
	var all []item
	for i := range 25 {
		all = append(all, item{"k" + strconv.Itoa(100+i)})
	}
	for _, reverse := range []bool{false, true} {
		p := PageParams{PerPage: 4, Reverse: reverse}
		var got []item
		for {
			page, next, err := Page(t.Context(), p, slices.Values(all), func(i item) string { return i.ID })
			if err != nil || len(page) > 4 {
				t.Fatalf("got a page of %d, %v, want at most 4 items", len(page), err)
			}
			got = append(got, page...)
			if next == "" {
				break
			}
			p.NextToken = next
		}
		if reverse {
			slices.Reverse(got)
		}
		if !slices.Equal(got, all) {
			t.Errorf("reverse %v: got %v, want every item once", reverse, got)
		}
	}
	if _, _, err := Page(t.Context(), PageParams{NextToken: "forged!"}, slices.Values(all), func(i item) string {
		return i.ID
	}); sheaf.ClassOf(err) != sheaf.Invalid {
		t.Errorf("forged token: got %v, want an invalid error", err)
	}
}

// TestListStopsOnDisconnect: filtering a long list stops when the caller disconnects.
func TestListStopsOnDisconnect(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	seen := 0
	endless := func(yield func(int) bool) {
		for yield(seen) {
			if seen++; seen == 3 {
				cancel()
			}
		}
	}
	if _, _, err := Page(ctx, PageParams{}, endless, strconv.Itoa); sheaf.ClassOf(err) != sheaf.TimedOut || seen > 4 {
		t.Errorf("after %d items: got %v, want a timeout within 4", seen, err)
	}
}

func BenchmarkFilter(b *testing.B) {
	run := sheaf.RunStub{ID: "a-1", Name: "a", Status: sheaf.RunFailed, Partitions: sheaf.PartitionCounts{Total: 10}}
	f, err := ParseFilter(`status != "failed" && partitions.total > 5`)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if ok, err := f.Match(run); ok || err != nil {
			b.Fatal(ok, err)
		}
	}
}
