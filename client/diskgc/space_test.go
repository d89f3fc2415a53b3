package diskgc

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSpaceReclaimsBeforeAWrite(t *testing.T) {
	const size = 400 << 20
	free, spare := int64(200<<20), int64(200<<20)
	s := &Space{
		Measure: func() (Usage, error) { return Usage{Bytes: size - free, FreeBytes: free}, nil },
		Reclaim: func(bytes int64) int64 {
			bytes = min(bytes, spare)
			free, spare = free+bytes, spare-bytes
			return bytes
		},
	}
	if s.Make(50 << 20); spare != 200<<20 {
		t.Errorf("a write that fits: got %d spare bytes, want all", spare)
	}
	for range 200 {
		s.Make(1 << 20)
		if free -= 1 << 20; free < size/4-1<<20 {
			t.Fatalf("got %d free and %d spare bytes, want a quarter of the disk free", free, spare)
		}
	}
}

func TestSpaceReportsLargeChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var free, reserved atomic.Int64
		var reports []int64
		free.Store(100)
		s := &Space{
			Measure: func() (Usage, error) { return Usage{FreeBytes: free.Load()}, nil },
			Reclaim: func(int64) int64 { return 0 }, Reclaimable: func(int64) int64 { return 20 },
		}
		go s.Run(t.Context(), 120, reserved.Load, func(capacity int64) { reports = append(reports, capacity) })
		for _, step := range []struct {
			name           string
			free, reserved int64
			want           []int64
		}{
			{"a small change", 90, 0, nil}, {"tasks write what they have reserved", 10, 100, nil},
			{"others fill the disk", 10, 0, []int64{30}}, {"a change soon after a report", 20, 0, []int64{30}},
			{"others free it", 200, 0, []int64{30, 220}},
		} {
			free.Store(step.free)
			reserved.Store(step.reserved)
			time.Sleep(2 * checkInterval)
			if synctest.Wait(); !slices.Equal(reports, step.want) {
				t.Errorf("%s: got the reports %v, want %v", step.name, reports, step.want)
			}
		}
	})
}

// TestAwait: a staging that finds the disk full gets the space of a second copy.
func TestAwait(t *testing.T) {
	usage := Usage{Bytes: 30 << 20, FreeBytes: 10 << 20}
	s := &Space{Measure: func() (Usage, error) { return usage, nil }, OnShortage: func(bytes int64) {
		if bytes > usage.FreeBytes {
			usage = Usage{Bytes: 15 << 20, FreeBytes: 25 << 20}
		}
	}}
	if !s.Await(t.Context()) {
		t.Error("got no space, want that of the copy")
	}
	if !s.IsAwaited() {
		t.Error("got the space free for new copies, want it kept for the work")
	}
}

// TestTaskWaitsForCopiesToMakeWay: a task used up its attempts on a disk that second copies had filled, before they were dropped.
func TestTaskWaitsForCopiesToMakeWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const copySize = 4 << 20
		free, copies, began := int64(1<<20), 2, time.Now()
		s := &Space{
			Measure: func() (Usage, error) { return Usage{Bytes: 64<<20 - free, FreeBytes: free}, nil },
			Reclaim: func(int64) int64 { return 0 },
		}
		s.OnShortage = func(bytes int64) {
			s.NoteServed(bytes)
			if time.Since(began) >= time.Second && copies > 0 {
				free, copies, began = free+copySize, copies-1, time.Now()
			}
		}
		if s.MakeOrAwait(t.Context(), 2*copySize, false); copies > 0 {
			t.Errorf("got a start with %d free bytes, want one after both copies have made way", free)
		}
		for _, step := range []struct {
			mustTry bool
			want    time.Duration
		}{{false, reliefTimeout}, {false, 0}, {true, reliefTimeout}} {
			start := time.Now()
			if s.MakeOrAwait(t.Context(), 3*copySize, step.mustTry); time.Since(start) != step.want {
				t.Errorf("without copies, and with mustTry %t: got a wait of %v, want %v", step.mustTry, time.Since(start), step.want)
			}
		}
	})
}

// TestAwaitOutlastsSlowRelief: work gave up after five seconds, while the runs were still measured or the other copy was hashed.
func TestAwaitOutlastsSlowRelief(t *testing.T) {
	const never = 24 * time.Hour
	for name, c := range map[string]struct {
		served, lastNotice, freed time.Duration
		want                      bool
		wantWait                  time.Duration
	}{
		"slow check":          {served: time.Minute, freed: time.Minute + time.Second, want: true, wantWait: time.Minute + time.Second},
		"slow drop":           {lastNotice: never, freed: 10 * time.Minute, want: true, wantWait: 10 * time.Minute},
		"relief never ends":   {lastNotice: never, freed: never, wantWait: maxReliefWait},
		"nothing can go":      {served: time.Minute, freed: never, wantWait: time.Minute + reliefTimeout},
		"leader falls silent": {lastNotice: time.Minute, freed: never, wantWait: time.Minute + reliefTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := &Space{Measure: func() (Usage, error) {
				if time.Since(began) >= c.freed {
					return Usage{FreeBytes: 1 << 30}, nil
				}
				return Usage{Bytes: 1 << 30, FreeBytes: 1 << 20}, nil
			}}
			s.OnShortage = func(bytes int64) {
				if time.Since(began) < c.served {
					bytes = 1 // another request, which fits
				}
				s.NoteServed(bytes)
				if time.Since(began) < c.lastNotice {
					s.NoteRelief()
				}
			}
			if got := s.Await(t.Context()); got != c.want || time.Since(began) != c.wantWait {
				t.Errorf("%s: got %t after %v, want %t after %v", name, got, time.Since(began), c.want, c.wantWait)
			}
		})
	}
}

// TestLongWaitsInVainAreRare: on a store that is slow to measure, tasks stood still for half of the time.
func TestLongWaitsInVainAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requestTime time.Time
		s := &Space{
			Measure: func() (Usage, error) { return Usage{Bytes: 99 << 30, FreeBytes: 1 << 30}, nil },
			Reclaim: func(int64) int64 { return 0 },
		}
		s.OnShortage = func(bytes int64) {
			if time.Since(requestTime) >= time.Minute {
				s.NoteServed(bytes)
			}
		}
		var waited time.Duration
		for began := time.Now(); time.Since(began) < 3*time.Hour; time.Sleep(time.Second) {
			requestTime = time.Now()
			s.MakeOrAwait(t.Context(), 2<<30, false)
			waited += time.Since(requestTime)
		}
		if waited > 20*time.Minute {
			t.Errorf("got waits of %v in three hours, want a tenth of the time", waited)
		}
	})
}
