package nodes

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestOutOfConnections: an agent with a low limit on open files rejects callers early, keeps working, and accepts
// connections again when they have closed.
func TestOutOfConnections(t *testing.T) {
	t.Parallel()
	a := harness.NewDev(t)
	a.Binary, a.Args = "sh", append([]string{"-c", `ulimit -n 256 && exec "$0" "$@"`, harness.Binary}, a.Args...)
	a.Start()
	a.API.Close() // its idle connection counts towards the limit
	// The driver has the same limit, and a dozen open files for each running task.
	a.MustRun("job", "run", "-detach", "-id", "before", "-exec", "-count", "20", "-j", "4", "--", "sleep", "0.2")

	address := strings.TrimPrefix(a.Address, "http://")
	var open []net.Conn
	served, rejected, cut := 0, 0, 0
	for range 600 {
		c, err := net.DialTimeout("tcp", address, 10*time.Second)
		if err != nil {
			cut++
			continue
		}
		open = append(open, c)
		if err := c.SetDeadline(time.Now().Add(harness.Timeout)); err != nil {
			t.Fatal(err)
		}
		_, err = fmt.Fprintf(c, "GET /livez HTTP/1.1\r\nHost: %s\r\n\r\n", address)
		line := ""
		if err == nil {
			line, err = bufio.NewReader(c).ReadString('\n')
		}
		switch {
		case err != nil:
			cut++
		case strings.HasPrefix(line, "HTTP/1.1 200 "):
			served++
		case strings.HasPrefix(line, "HTTP/1.1 429 "), strings.HasPrefix(line, "HTTP/1.1 503 "):
			rejected++
		default:
			t.Fatalf("got response %q, want status 200, 429 or 503", line)
		}
	}
	if served == 0 || served > 256/4/4 || rejected == 0 {
		t.Errorf("600 connections: got %d served, %d rejected and %d closed, want 1 to 16 served and some rejected", served, rejected, cut)
	}
	if got := a.Run("job", "list"); got.Code != 1 || !strings.Contains(got.Stderr, "too many connections") {
		t.Errorf("one more connection: got exit code %d, want 1 and the expected message\n%s", got.Code, got.Stderr)
	}
	for _, c := range open {
		c.Close()
	}
	var got harness.Result
	harness.WaitFor(t, "it serves again", func() bool { // it may notice the closed connections one after another
		got = a.Run("job", "wait", "before", "-t", "{{.status}} {{.partitions.succeeded}}")
		return got.Code != 1
	})
	if got.Code != 0 || strings.TrimSpace(got.Stdout) != "succeeded 20" {
		t.Errorf("earlier run: got exit code %d, want 0\n%s%s", got.Code, got.Stderr, a.Run("job", "status", "before").Stdout)
	}
	harness.WaitFor(t, "it accepts work again", func() bool {
		got = a.Run("job", "run", "-id", "after", "-exec", "-count", "3", "--", "true")
		return got.Code != 1
	})
	if got.Code != 0 {
		t.Errorf("later run: got exit code %d, want 0\n%s%s", got.Code, got.Stdout, got.Stderr)
	}
}
