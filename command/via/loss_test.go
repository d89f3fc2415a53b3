package via

import (
	"errors"
	"io"
	"math"
	"net"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/userfiles/losstest"
)

func TestLosesNoFile(t *testing.T) {
	losstest.Run(t, func(t *testing.T, dir string) losstest.Writer {
		t.Chdir(dir)
		h := &lossHost{t: t, dir: dir, base: t.TempDir()}
		return losstest.Writer{Dir: dir, Deliver: h.deliver, Fail: h.fail, Interrupt: h.interrupt, CarriesModes: true}
	})
}

// lossHost is a host on which each delivery is a run. Nothing is sent to it, so the user's changes are those made during a run.
type lossHost struct {
	t         *testing.T
	dir, base string
	written   []string // the files and directories of the last run
}

func (h *lossHost) path(name string) string { return filepath.Join(h.base, "mirror", name) }

// run replaces the files in the mirror, and returns the paths that it has removed.
func (h *lossHost) run(files losstest.Files) (removed map[string]bool) {
	removed = map[string]bool{}
	for _, name := range h.written {
		removed[name] = true
	}
	h.written = nil
	check(h.t, os.RemoveAll(h.path(".")))
	for name, content := range files {
		check(h.t, os.MkdirAll(filepath.Dir(h.path(name)), 0o777))
		check(h.t, os.WriteFile(h.path(name), []byte(content), 0o666))
		for ; name != "."; name = path.Dir(name) {
			h.written = append(h.written, name)
			delete(removed, name)
		}
	}
	return removed
}

// pull logs in, and fetches the files of a run. The connection breaks after maxBytes from the host. pull calls
// beforeTransfer when it has compared both sides.
func (h *lossHost) pull(files losstest.Files, maxBytes int64, beforeTransfer func()) error {
	removed := h.run(files)
	near, far := net.Pipe()
	served := make(chan error)
	go func() { served <- host.Serve(h.t.Context(), far, h.base, "mirror") }()
	defer func() { _, _ = near.Close(), <-served }()
	client, err := host.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{io.LimitReader(near, maxBytes), near})
	check(h.t, err)
	s := newSyncer(&command{client: client, dir: h.dir, ui: &output.UI{Stdout: io.Discard, Stderr: io.Discard}},
		mirror.Selection{})
	state, err := s.compare(host.ListRequest{OnlyChanged: true})
	check(h.t, err)
	state.Removed, state.host.Removed = removed, removed // a real run logs them
	p := newPuller(s.command, state)
	beforeTransfer()
	if err := p.execute(state.Pull()); err != nil {
		return err
	}
	for _, failure := range p.failures {
		err = errors.Join(err, &failure)
	}
	return err
}

func (h *lossHost) deliver(files losstest.Files) error {
	return h.pull(files, math.MaxInt64, func() {})
}

// fail has the host lose the files after it has listed them. That is no error: the next command finds out what has happened.
func (h *lossHost) fail(files losstest.Files) {
	check(h.t, h.pull(files, math.MaxInt64, func() {
		for name := range files {
			check(h.t, os.Remove(h.path(name)))
		}
	}))
}

func (h *lossHost) interrupt(files losstest.Files) {
	var total int64
	for _, content := range files {
		total += int64(len(content))
	}
	if err := h.pull(files, total/2, func() {}); !errors.Is(err, host.ErrBroken) {
		h.t.Errorf("got %v, want a broken connection", err)
	}
}
