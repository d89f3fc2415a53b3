package command

import (
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGCPercent(t *testing.T) {
	for _, tc := range []struct {
		live          uint64
		percent, want int
	}{{0, 100, 800}, {1 << 20, 100, 800}, {8 << 20, 100, 300}, {16 << 20, 50, 100}, {24 << 20, 50, 50}, {24 << 20, 100, 100},
		{1 << 40, 50, 50}} {
		if got := gcPercent(tc.live, tc.percent); got != tc.want {
			t.Errorf("%d live bytes at %d %%: %d, want %d", tc.live, tc.percent, got, tc.want)
		}
	}
}

// A heap that has become large must not grow to nine times its size.
func TestCollectorFollowsTheHeap(t *testing.T) {
	t.Setenv("GOGC", "")
	runtime.GC()
	paceCollector(usualGCPercent, true)
	defer runtime.KeepAlive(make([]byte, 2*smallHeap))
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for until := time.Now().Add(time.Minute); time.Now().Before(until); {
		runtime.GC()
		if metrics.Read(percent); percent[0].Value.Uint64() <= usualGCPercent {
			return
		}
	}
	t.Errorf("GOGC is still %d", percent[0].Value.Uint64())
}
