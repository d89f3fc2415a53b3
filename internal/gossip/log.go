package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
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
	l.log.Log(context.Background(), level, "gossip: "+string(line))
	return n, nil
}
