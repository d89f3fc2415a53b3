package journal

import (
	"fmt"
	"os"
	"time"

	"github.com/sheaf-run/agent/command/run/stamp"
	"github.com/sheaf-run/agent/internal/deps"
)

// heartbeatInterval is how often a run updates the journal's modification time, which shows when a killed run ended.
const heartbeatInterval = 250 * time.Millisecond

// Appender appends entries to the journal. After an error it warns once, and drops the rest.
type Appender struct {
	Warn func(string)
	file *os.File // nil if nothing can be recorded
	path string
	buf  []byte

	stopHeartbeat func()
}

// start takes over the file of a running command.
func (a *Appender) start(file *os.File, path string) {
	a.file, a.path = file, path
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
			case now := <-ticker.C:
				_ = os.Chtimes(path, now, now) // appending reports a disk that fails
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
func (a *Appender) End(at time.Time) {
	if a.stopHeartbeat != nil {
		a.stopHeartbeat()
	}
	a.Append(new(endTime(at.UnixNano())))
	if a.file == nil {
		return
	}
	if err := a.file.Close(); err != nil {
		a.Warn(fmt.Sprintf("cannot record finished items, so -resume may run them again: %v", err))
	}
	awaitFileClock(at, a.path) // what the user writes next is not of this run
}

// awaitFileClock returns when files get later times than t. Their clock lags by up to a tick. It sets the times of the file probe.
func awaitFileClock(t time.Time, probe string) {
	for now := time.Now(); now.Sub(t) < deps.FineTick; now = time.Now() {
		if os.Chtimes(probe, now, now) != nil {
			return
		}
		if info, err := os.Stat(probe); err != nil || stamp.ChangeTime(info) > t.UnixNano() {
			return
		}
		time.Sleep(time.Millisecond) // nothing signals a tick of that clock
	}
}
