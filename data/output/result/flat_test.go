package result

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestWriteMemoryIsBounded checks that ten times the parts of one file do not need more memory, whether the file is fetched or
// already exists.
func TestWriteMemoryIsBounded(t *testing.T) {
	const small, tolerance = 2_000, 1 << 20 // parts; allowed difference of the live heap in bytes
	live := func(n int) uint64 {
		dir, maxHeap := t.TempDir(), uint64(0)
		var fetched atomic.Int32
		var mu sync.Mutex
		sampleHeap := func() {
			mu.Lock()
			defer mu.Unlock()
			var m runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&m)
			maxHeap = max(maxHeap, m.HeapAlloc)
		}
		for round := range 2 {
			manifest, fill := io.Pipe()
			go func() {
				_, _ = fmt.Fprintf(fill, `{"output":"o","path":"joined","size":%d,"sha256":"","mode":420,"parts":[`, n)
				for i := range n {
					part := sheaf.Part{Partition: i, Attempt: 1, Size: 1, SHA256: sum("x")}.AppendJSON(nil)
					if i > 0 {
						part = append([]byte{','}, part...)
					}
					_, _ = fill.Write(part)
				}
				_, _ = fill.Write([]byte("]}\n"))
				_ = fill.Close()
			}()
			src := Source{Run: "r", Manifest: manifest, Progress: func(Summary) { sampleHeap() },
				Fetch: func(context.Context, sheaf.File, sheaf.Part, int64) (io.ReadCloser, error) {
					if fetched.Add(1)%500 == 0 {
						sampleHeap()
					}
					return io.NopCloser(strings.NewReader("x")), nil
				}}
			s := write(t, dir, src)
			if s.Files != 1 || s.Kept != int64(round) || int(fetched.Load()) != n {
				t.Fatalf("got %+v with %d fetches, want each part fetched once", s, fetched.Load())
			}
		}
		return maxHeap
	}
	if few, many := live(small), live(10*small); many > few+tolerance {
		t.Errorf("got a heap of %d bytes with %d parts and %d with ten times as many, want about the same", few, small, many)
	}
}
