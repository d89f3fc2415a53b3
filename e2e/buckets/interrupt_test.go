package buckets

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// stallUploads makes uploads wait until release is called. Those of a command that has died meanwhile are lost.
func (u *user) stallUploads() (stalled *atomic.Int64, release func()) {
	stalled, released := new(atomic.Int64), make(chan struct{})
	u.setInterceptor(func(_ http.ResponseWriter, r *http.Request) bool {
		if !isUpload(r, "/lake/out/") {
			return false
		}
		body, _ := io.ReadAll(r.Body) // from then on, the context ends with the connection
		r.Body = io.NopCloser(strings.NewReader(string(body)))
		stalled.Add(1)
		select {
		case <-released:
			return false
		case <-r.Context().Done():
			stalled.Add(-1)
			return true
		}
	})
	release = sync.OnceFunc(func() { close(released) })
	u.t.Cleanup(release)
	return stalled, release
}

// TestConsumedItems: the only copy of an item outlasts a kill and a failed upload, and the next run uploads it.
func TestConsumedItems(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `exec agent run -resume 'in/*' -o s3://lake/out -- 'tr a-z A-Z < {} > {out}; rm {}'`
	stalled, release := u.stallUploads()
	p := u.start("mkdir in; printf a > in/a; " + script)
	harness.WaitFor(t, "the upload begins", func() bool { return stalled.Load() == 1 })
	_ = p.Process.Kill()
	u.finish(p, -1)
	harness.WaitFor(t, "the upload breaks", func() bool { return stalled.Load() == 0 })
	release()
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool { return isUpload(r, "/lake/out/b") && deny(w) })
	u.run(3, "printf b > in/b; "+script, "uploaded the files of 1 task", "s3:PutObject", "may be the only copies", `such as "0/b"`)
	u.wantObjects("lake/out/", map[string]string{"a": "A"})
	u.setInterceptor(nil)
	u.run(0, "printf c > in/c; "+script, "uploaded the files of 1 task")
	u.wantObjects("lake/out/", map[string]string{"a": "A", "b": "B", "c": "C"})
	u.wantClean()
}

// TestInterrupt: Ctrl-C still uploads and records what has finished.
func TestInterrupt(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	const script = `exec agent run -resume -j1 -sweep x=1,2 -o s3://lake/out -- \
		'echo ran {x} >&2; echo {x} > {out}; [ {x} = 1 -o -e $HOME/go ] || { touch $HOME/started; sleep 600; }'`
	stalled, release := u.stallUploads()
	p := u.start(script)
	harness.WaitFor(t, "the second task starts", func() bool {
		_, err := os.Stat(filepath.Join(u.home, "started"))
		return err == nil && stalled.Load() == 1
	})
	_ = p.Process.Signal(os.Interrupt)
	release()
	u.finish(p, 130, "1 of 2 done")
	u.wantObjects("lake/out/", map[string]string{"x=1": "1\n",
		"results.csv": "x,status,exit_code,last_line\n1,succeeded,0,\n2,cancelled,,\n"})
	u.wantRan(u.run(0, "touch ~/go; "+strings.Replace(script, "-resume", "-only-failed", 1)), "2")
}

// TestSlowLink: while uploads stall, the run is on hold. It continues afterwards.
func TestSlowLink(t *testing.T) {
	t.Parallel()
	u := newUser(t)
	_, release := u.stallUploads()
	// A sparse file fills the queue, but not the disk.
	p := u.start(`exec agent run -j1 -sweep x=1..60 -o s3://lake/out -- \
		'echo {x} >> $HOME/ran; [ {x} -gt 1 ] || truncate -s 1G {out}; [ -e $HOME/go ] || sleep 0.2'`)
	harness.WaitFor(t, "the run is on hold", func() bool {
		status := u.command("agent job status -json last")
		return status.Run() == nil && strings.Contains(status.stdout.String(), `"held": true`)
	})
	if got := strings.Count(harness.ReadFile(t, u.home, "ran"), "\n"); got == 60 {
		t.Errorf("got %d tasks, want some to wait", got)
	}
	u.setInterceptor(func(w http.ResponseWriter, r *http.Request) bool { // the service need not store a gigabyte
		if !r.URL.Query().Has("uploadId") || r.Method == http.MethodDelete {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"1"`)
		_, _ = io.WriteString(w, `<CompleteMultipartUploadResult><Bucket>lake</Bucket><ETag>"1"</ETag></CompleteMultipartUploadResult>`)
		return true
	})
	u.run(0, "touch ~/go")
	release()
	u.finish(p, 0)
	if got := strings.Count(harness.ReadFile(t, u.home, "ran"), "\n"); got < 60 {
		t.Errorf("got %d tasks, want all", got)
	}
	u.wantClean()
}
