package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sheaf-run/agent/agent"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
)

// startBlockingReads opens n blocking reads that should never return, and returns a function that ends them all. Reads rejected
// for lack of a slot are retried.
func (s *testAgent) startBlockingReads(path string, n int) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	transport := &http.Transport{MaxIdleConnsPerHost: n}
	client := &http.Client{Transport: transport}
	var wg sync.WaitGroup
	for range n {
		wg.Go(func() {
			for ctx.Err() == nil {
				req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+path, nil)
				if err != nil {
					panic(err)
				}
				resp, err := client.Do(req)
				if err != nil {
					if ctx.Err() == nil {
						s.t.Errorf("blocking read: got %v, want it to wait", err)
					}
					return
				}
				resp.Body.Close()
				if resp.StatusCode != http.StatusTooManyRequests && ctx.Err() == nil {
					s.t.Errorf("blocking read: got %s, want it to wait", resp.Status)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		transport.CloseIdleConnections()
	}
}

// waitUntilFull waits until all slots are taken and the agent rejects another read.
func (s *testAgent) waitUntilFull(path string) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if status, h, _ := s.call("GET", path+"&wait=1ms", ""); status == http.StatusTooManyRequests {
			if h.Get("Retry-After") == "" {
				s.t.Error("got 429 without Retry-After, want the header")
			}
			return
		}
	}
	inconclusive.Fatalf(s.t, "timed out waiting until all slots are taken")
}

// measureBlockingReads opens n blocking reads and checks that the agent keeps working with bounded memory. The memory includes the
// callers', which are in the same process.
func measureBlockingReads(t testing.TB, n int) (bytesEach float64) {
	s := startAgent(t, func(c *agent.Config) {
		c.HTTP = &agent.HTTPConfig{MaxWaits: n, MaxConnections: 2*n + 100, MaxPerAddress: 2*n + 100}
	})
	s.runMockJob("first", 1)
	_, h, _ := s.call("GET", "/v1/job/first", "")
	path := "/v1/job/first?index=" + h.Get("X-Sheaf-Index")
	before := memoryInUse()
	end := s.startBlockingReads(path+"&wait=10m", n)
	s.waitUntilFull(path)
	perRead := float64(memoryInUse()-before) / float64(n)
	s.runByPolling("second") // other work continues, and wakes none of them
	end()
	return perRead
}

// memoryInUse returns the memory in use by heap and stacks.
func memoryInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// runByPolling submits a run and polls until it ends, because no slot for a blocking read is free.
func (s *testAgent) runByPolling(id string) {
	s.t.Helper()
	if status, _, body := s.call("PUT", "/v1/jobs", `{"id":"`+id+`","job":`+mockJob("noop", 3)+`}`); status != http.StatusOK {
		s.t.Fatalf("submit during blocking reads: got %d %s, want 200", status, body)
	}
	for deadline := time.Now().Add(time.Minute); ; {
		if _, _, body := s.call("GET", "/v1/job/"+id+"/grid", ""); body == "333" {
			return
		}
		if time.Now().After(deadline) {
			inconclusive.Fatalf(s.t, "timed out waiting for the run during blocking reads")
		}
	}
}

// TestManyWaitingReads: as many reads as there are slots wait without being woken by other work, one more is rejected,
// and each costs tens of kilobytes, client and agent together.
func TestManyWaitingReads(t *testing.T) {
	if perRead := measureBlockingReads(t, 500); perRead > 256<<10 {
		t.Errorf("got %.0f bytes per read, want at most 256 KiB", perRead)
	}
}

// BenchmarkWaitingReads measures the memory of the default maximum of waiting reads.
func BenchmarkWaitingReads(b *testing.B) {
	for b.Loop() {
		b.ReportMetric(measureBlockingReads(b, 4096), "bytes/read")
	}
}

// TestTenThousandBlockingReads sends them from one address, within the default limits. Some wait, the others are
// rejected, and callers from other addresses notice nothing.
func TestTenThousandBlockingReads(t *testing.T) {
	s := startAgent(t)
	s.runMockJob("first", 1)
	_, h, _ := s.call("GET", "/v1/job/first", "")
	address := strings.TrimPrefix(s.base, "http://")
	request := fmt.Sprintf("GET /v1/job/first?wait=10m&index=%s HTTP/1.1\r\nHost: %s\r\n\r\n", h.Get("X-Sheaf-Index"), address)
	const reads, dialing = 10_000, 64
	var rejected, dropped atomic.Int64
	var readers, dialers sync.WaitGroup
	conns := make(chan net.Conn, reads)
	rest := make(chan struct{}, reads)
	for range reads {
		rest <- struct{}{}
	}
	close(rest)
	settled := func(c net.Conn) {
		line, err := bufio.NewReader(c).ReadString('\n')
		switch {
		case strings.HasPrefix(line, "HTTP/1.1 429 "):
			rejected.Add(1)
		case err != nil:
			dropped.Add(1) // at the end, also the waiting ones
		default:
			t.Errorf("blocking read: got %q, want it to wait", line)
		}
		c.Close()
	}
	for range dialing {
		dialers.Go(func() {
			for range rest {
				c, err := net.Dial("tcp", address)
				if err != nil {
					dropped.Add(1)
					continue
				}
				conns <- c
				if _, err := c.Write([]byte(request)); err != nil {
					dropped.Add(1)
					c.Close()
					continue
				}
				readers.Go(func() { settled(c) })
			}
		})
	}
	dialers.Wait()
	const perAddress = 1024
	for deadline := time.Now().Add(time.Minute); rejected.Load()+dropped.Load() < reads-perAddress; {
		if time.Now().After(deadline) {
			t.Fatalf("of %d reads, got %d rejected and %d dropped, want at most %d waiting",
				reads, rejected.Load(), dropped.Load(), perAddress)
		}
		<-time.After(10 * time.Millisecond)
	}
	if rejected.Load() == 0 {
		t.Error("got no 429, want some")
	}
	otherDialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	transport := &http.Transport{DialContext: otherDialer.DialContext}
	defer transport.CloseIdleConnections()
	other := &testAgent{t: t, base: s.base, http: &http.Client{Transport: transport}}
	other.runByPolling("second")
	waited := reads - rejected.Load() - dropped.Load()
	if waited == 0 {
		t.Error("got no waiting read, want some")
	}
	close(conns)
	for c := range conns {
		c.Close()
	}
	readers.Wait()
	for deadline := time.Now().Add(time.Minute); ; { // the agent accepts connections again
		if resp, err := s.http.Get(s.base + "/livez"); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				break
			}
		}
		if time.Now().After(deadline) {
			t.Fatal("got rejections after all connections were closed, want 200")
		}
	}
}
