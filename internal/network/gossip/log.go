package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// LibraryLogger returns a logger for memberlist that writes to l. Lines that contain known, an error that was logged
// before, have the level debug.
func LibraryLogger(l *slog.Logger, known error) *log.Logger {
	return log.New(&lineLogger{log: l, known: []byte(known.Error())}, "", 0)
}

// lineLogger converts memberlist's lines, "[LEVEL] memberlist: text", to log records.
type lineLogger struct {
	log   *slog.Logger
	known []byte

	mu       sync.Mutex
	warnings map[string]*repeats // by their text without digits
}

// repeats counts the warnings of one kind since the last one that was logged.
type repeats struct {
	logged time.Time
	count  int
}

const (
	// repeatInterval is the minimum time between two warnings that differ only in their numbers and addresses.
	repeatInterval = time.Minute
	// maxWarningKinds bounds the memory for that: warnings may contain names.
	maxWarningKinds = 1000
)

// countRepeat reports whether a warning is logged, and how many like it were not since the last one.
func (l *lineLogger) countRepeat(line []byte) (isLogged bool, omitted int) {
	kind := string(slices.DeleteFunc(bytes.Clone(line), func(c byte) bool { return '0' <= c && c <= '9' }))
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.warnings[kind]
	if r == nil {
		if l.warnings == nil || len(l.warnings) == maxWarningKinds {
			l.warnings = map[string]*repeats{}
		}
		r = &repeats{}
		l.warnings[kind] = r
	}
	if time.Since(r.logged) < repeatInterval {
		r.count++
		return false, 0
	}
	omitted, *r = r.count, repeats{logged: time.Now()}
	return true, omitted
}

func (l *lineLogger) Write(line []byte) (int, error) {
	n := len(line)
	level := slog.LevelInfo
	line = bytes.TrimSpace(line)
	if rest, ok := bytes.CutPrefix(line, []byte("[")); ok {
		if name, s, ok := bytes.Cut(rest, []byte("] ")); ok {
			line = s
			switch string(name) {
			case "DEBUG":
				level = slog.LevelDebug
			case "WARN", "ERR", "ERROR": // memberlist retries
				level = slog.LevelWarn
			}
		}
	}
	line = bytes.TrimPrefix(line, []byte("memberlist: "))
	if bytes.Contains(line, l.known) {
		level = slog.LevelDebug
	}
	var attrs []any
	if level == slog.LevelWarn {
		if isLogged, omitted := l.countRepeat(line); !isLogged {
			level = slog.LevelDebug
		} else if omitted > 0 {
			attrs = []any{"omitted", omitted}
		}
	}
	l.log.Log(context.Background(), level, "gossip: "+string(line), attrs...)
	return n, nil
}
