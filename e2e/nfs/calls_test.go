//go:build vm

package nfs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// traffic is what a client has exchanged with the server.
type traffic struct {
	calls         map[string]int // by operation
	read, written int            // bytes
}

// count runs a script, and returns its traffic.
func (s *site) count(m Machine, script string, parts ...string) traffic {
	s.Helper()
	t := traffic{calls: map[string]int{}}
	add := func(sign int) {
		_, stats, _ := strings.Cut(m.Root(s, "cat /proc/self/mountstats"), s.home+" with fstype nfs")
		_, stats, _ = strings.Cut(stats, "per-op statistics")
		stats, _, _ = strings.Cut(stats, "\ndevice ")
		for line := range strings.Lines(stats) {
			var op string
			var calls, sent, received int
			if _, err := fmt.Sscan(line, &op, &calls, new(int), new(int), &sent, &received); err == nil {
				t.calls[strings.TrimSuffix(op, ":")] += sign * calls
				t.read, t.written = t.read+sign*received, t.written+sign*sent
			}
		}
	}
	add(-1)
	s.run(m, script, parts...)
	if add(1); t.read == 0 {
		s.Fatal("got no traffic in mountstats, want some")
	}
	return t
}

// print prints the calls divided by n.
func (t traffic) print(figure string, n float64) {
	total, list := 0, ""
	byCount := func(a, b string) int { return cmp.Or(t.calls[b]-t.calls[a], cmp.Compare(a, b)) }
	for _, op := range slices.SortedFunc(maps.Keys(t.calls), byCount) {
		if total += t.calls[op]; t.calls[op] != 0 {
			list += fmt.Sprintf("  %s %.5g", op, float64(t.calls[op])/n)
		}
	}
	fmt.Printf("%-24s %6.5g %s\n", figure, float64(total)/n, list)
}

// BenchmarkCalls prints counts of NFS calls. The other machine writes the items, so they are not cached.
// Emulation inflates what depends on time, such as the SETATTR of each heartbeat of the journal.
func BenchmarkCalls(b *testing.B) {
	for _, share := range versions {
		b.Run(share.Name, func(b *testing.B) {
			s := newSite(b, share.With(LongCache))
			measure := func(dir string, items int, script string) traffic {
				s.run(B, fmt.Sprintf(`mkdir -p %s/in; cd %[1]s; for i in {1..%d}; do echo $i >in/$i; done; task='cp in/$f o/$f'; %s`,
					dir, items, writePipeline))
				return s.count(A, "cd "+dir+"; "+script)
			}
			const run = `agent run 'in/*' -j 2 -o out -- cp {} {out}`
			measure("first", 1, run).print("one item, empty home", 1)
			for _, c := range [][2]string{{"agent", run}, {"xargs", `mkdir out; ls in | xargs -P 2 -I {} cp in/{} out/{}`}} {
				one, more := measure(c[0]+"1", 1, c[1]), measure(c[0]+"51", 51, c[1])
				for op, n := range one.calls {
					more.calls[op] -= n
				}
				one.print("one item, "+c[0], 1)
				more.print("each further cp, "+c[0], 50)
			}
			measure("pipeline", 40, "agent run p.hcl -o out").print("pipeline of 40 items", 1)
			s.count(A, "cd pipeline; agent run p.hcl -o out", "40 reused").print("pipeline, unchanged", 1)
			b.ReportMetric(0, "ns/op") // emulated time means nothing
		})
	}
}
