package journal

import (
	"fmt"
	"os"
	"time"
)

// heartbeatInterval is how often a run updates the journal's modification time, which shows when a killed run ended.
const heartbeatInterval = 250 * time.Millisecond

// appender appends entries to the journal. After an error it warns once, and drops the rest.
type appender struct {
	warn func(string)
	file *os.File // nil if nothing can be recorded
	path string
	buf  []byte

	stopHeartbeat func()
}

// start takes over the file of a running command.
func (a *appender) start(file *os.File, path string) {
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

func (a *appender) isOpen() bool { return a.file != nil }

func (a *appender) append(entries ...entry) {
	if a.file == nil {
		return
	}
	a.buf = a.buf[:0]
	for _, e := range entries {
		a.buf = appendEntry(a.buf, e)
	}
	if _, err := a.file.Write(a.buf); err != nil {
		a.warn(fmt.Sprintf("cannot record finished items, so -resume would run them again: %v", err))
		_ = a.file.Close() // the error was reported
		a.file = nil
	}
}

// end records when the run ended, and closes the file.
func (a *appender) end(at time.Time) {
	if a.stopHeartbeat != nil {
		a.stopHeartbeat()
	}
	a.append(new(endTime(at.UnixNano())))
	if a.file == nil {
		return
	}
	if err := a.file.Close(); err != nil {
		a.warn(fmt.Sprintf("cannot record finished items, so -resume may run them again: %v", err))
	}
	awaitFileClock(at, a.path) // what the user writes next is not of this run
}
