package command

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/command/term/exit"
)

// TestOutputOfEndedPartitions: a partition's output appears while another one runs, which here waits until the output
// was read.
func TestOutputOfEndedPartitions(t *testing.T) {
	startDev(t)
	for _, c := range []struct {
		name  string
		flags []string
		first int
	}{
		{"in order, on an agent of its own", []string{"-local"}, 0},
		{"unordered, in a cluster", []string{"-unordered"}, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			read := filepath.Join(t.TempDir(), "read")
			script := fmt.Sprintf(
				"if [ $SHEAF_PARTITION_INDEX != %d ]; then until [ -e %s ]; do sleep 0.02; done; fi; echo of $SHEAF_PARTITION_INDEX",
				c.first, read)
			out, in := io.Pipe()
			code := make(chan int, 1)
			go func() {
				code <- runCLIWithStdout(in, append(append([]string{"job", "run", "-count", "2"}, c.flags...), "--", "sh", "-c", script)...)
				in.Close()
			}()
			lines := bufio.NewScanner(out)
			for _, want := range []int{c.first, 1 - c.first} {
				if !lines.Scan() || lines.Text() != fmt.Sprint("of ", want) {
					t.Errorf("got %q, want the output of partition %d", lines.Text(), want)
				}
				writeFile(t, read, "")
			}
			if lines.Scan() || <-code != exit.OK {
				t.Errorf("got %q or a failure, want success without more output", lines.Text())
			}
		})
	}
}

// closedPipe is a standard output that nobody reads any more.
type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) { return 0, syscall.EPIPE }

// TestClosedOutput: a local run whose output nobody reads is stopped, as with `| head`.
func TestClosedOutput(t *testing.T) {
	if code := runCLIWithStdout(closedPipe{}, "job", "run", "-local", "-count", "2", "--", "sh", "-c",
		"echo $SHEAF_PARTITION_INDEX; [ $SHEAF_PARTITION_INDEX = 0 ] || sleep 1000"); code != exit.Cancelled {
		t.Errorf("got exit code %d, want %d", code, exit.Cancelled)
	}
}

// TestLongOutputResumes: after a broken stream, no byte of a long log is missing or repeated.
func TestLongOutputResumes(t *testing.T) {
	const log = "two\nthree\nfour\n"
	var logs, streams atomic.Int32
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Sheaf-Index", "7")
		q := r.URL.Query()
		switch {
		case r.Method == http.MethodPut:
			_, _ = io.WriteString(w, `{"run":{"id":"r","status":"running"}}`)
		case strings.HasSuffix(r.URL.Path, "/summary"):
			_, _ = io.WriteString(w, `{"id":"r","status":"succeeded","partitions":{"total":2,"succeeded":2}}`)
		case strings.HasSuffix(r.URL.Path, "/ended") && streams.Add(1) == 1: // "one\n", and dies in the middle of the next line
			_, _ = io.WriteString(w, `{"partitions":[{"partition":0,"state":"succeeded","attempt":1,"stdout":"b25lCg=="}]}`+"\n"+`{"parti`)
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		case strings.HasSuffix(r.URL.Path, "/ended"): // the first piece "two\n"
			if got := q.Get("skip"); got != "0" {
				t.Errorf("got a second stream that skips %q, want 0", got)
			}
			_, _ = io.WriteString(w,
				`{"partitions":[{"partition":1,"state":"succeeded","attempt":2,"stdout":"dHdvCg==","more":true}],"done":true}`+"\n")
		case q.Get("stderr") != "":
		case logs.Add(1) == 1: // dies in the middle of the next line
			if q.Get("offset") != "4" || q.Get("attempt") != "2" {
				t.Errorf("got request %s, want offset 4 of attempt 2", r.URL)
			}
			_, _ = io.WriteString(w, log[4:7])
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		default:
			if q.Get("offset") != "7" {
				t.Errorf("got request %s, want offset 7", r.URL)
			}
			_, _ = io.WriteString(w, log[7:])
		}
	}))
	defer agent.Close()
	t.Setenv("SHEAF_TOKEN", "none")
	var out strings.Builder
	if code := runCLIWithStdout(&out, "job", "run", "-unordered", "-address", agent.URL, "--", "true"); code != exit.OK ||
		out.String() != "one\n"+log {
		t.Errorf("got exit code %d and %q, want each byte once", code, out.String())
	}
}
