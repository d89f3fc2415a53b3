package plugin

import (
	"bytes"
	"io"
	"os"
	"testing"
	"time"
)

// TestOutputIsReadLate: a reader that was delayed longer than the grace still gets the output of an ended
// process, even while an orphan holds the pipe open.
func TestOutputIsReadLate(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	output := bytes.Repeat([]byte("the disk is on fire\n"), 1000)
	if _, err := w.Write(output); err != nil {
		t.Fatal(err)
	}
	if err := r.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	d := &drainReader{File: r, drained: make(chan struct{})}
	defer d.Close()
	if got, err := io.ReadAll(d); err != nil || !bytes.Equal(got, output) {
		t.Errorf("got %d bytes, want %d; %v", len(got), len(output), err)
	}
	<-d.drained
}
