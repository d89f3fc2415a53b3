package journal

import (
	"fmt"
	"os"
	"time"

	"github.com/sheaf-run/agent/internal/netfs"
)

// heartbeatInterval is how often a run updates the journal's modification time, which shows when a killed run ended.
const heartbeatInterval = 250 * time.Millisecond

// Appender appends entries to the journal. After an error it warns once, and drops the rest.
type Appender struct {
	Warn func(string)
	file *os.File // nil if nothing can be recorded
	buf  []byte

	stopHeartbeat func()
}

// start takes over the file of a running command.
func (a *Appender) start(file *os.File, path string) {
	a.file = file
	quit, stopped := make(chan struct{}), make(chan struct{})
	a.stopHeartbeat = func() {
		close(quit)
		<-stopped
	}
	go func() {
		defer close(stopped)
		ticker := time.NewTicker(heartbeatInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ticker.C:
				_ = netfs.Touch(path) // appending reports a disk that fails
			case <-quit:
				return
			}
		}
	}()
}

// IsOpen reports whether entries are recorded.
func (a *Appender) IsOpen() bool { return a.file != nil }

// Append writes entries in one piece.
func (a *Appender) Append(entries ...Entry) {
	if a.file == nil {
		return
	}
	a.buf = a.buf[:0]
	for _, e := range entries {
		a.buf = appendEntry(a.buf, e)
	}
	if _, err := a.file.Write(a.buf); err != nil {
		a.Warn(fmt.Sprintf("cannot record finished items, so -resume would run them again: %v", err))
		_ = a.file.Close() // the error was reported
		a.file = nil
	}
}

// End records when the run ended, and closes the file.
func (a *Appender) End(at int64) {
	if a.stopHeartbeat != nil {
		a.stopHeartbeat()
	}
	a.Append(new(endTime(at)))
	if a.file == nil {
		return
	}
	if err := a.file.Close(); err != nil {
		a.Warn(fmt.Sprintf("cannot record finished items, so -resume may run them again: %v", err))
	}
}
