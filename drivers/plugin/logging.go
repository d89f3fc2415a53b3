package plugin

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// guestLogger writes the JSON lines that go-plugin's host parses.
func guestLogger(name string, w io.Writer) *slog.Logger {
	return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{
		Level: slog.LevelDebug,
		ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) > 0 {
				return a
			}
			switch a.Key {
			case slog.TimeKey:
				return slog.String("@timestamp", a.Value.Time().Format("2006-01-02T15:04:05.000000Z07:00"))
			case slog.LevelKey:
				return slog.String("@level", hclogLevel(a.Value.Any().(slog.Level)).String())
			case slog.MessageKey:
				a.Key = "@message"
			}
			return a
		},
	})).With("driver", name)
}

// newHclog has go-plugin log to slog. It logs go-plugin's own messages about the start at debug level.
func newHclog(l *slog.Logger) hclog.Logger { return &hclogAdapter{hclog.NewNullLogger(), l} }

// hclogAdapter implements the methods that go-plugin calls; the embedded null logger has the rest.
type hclogAdapter struct {
	hclog.Logger
	slog *slog.Logger
}

func slogLevel(l hclog.Level) slog.Level {
	switch {
	case l >= hclog.Error:
		return slog.LevelError
	case l == hclog.Warn:
		return slog.LevelWarn
	case l == hclog.Info:
		return slog.LevelInfo
	case l == hclog.Debug:
		return slog.LevelDebug
	}
	return slog.LevelDebug - 4
}

func hclogLevel(l slog.Level) hclog.Level {
	switch {
	case l >= slog.LevelError:
		return hclog.Error
	case l >= slog.LevelWarn:
		return hclog.Warn
	case l >= slog.LevelInfo:
		return hclog.Info
	case l >= slog.LevelDebug:
		return hclog.Debug
	}
	return hclog.Trace
}

func (a *hclogAdapter) Log(level hclog.Level, msg string, args ...any) {
	a.slog.Log(context.Background(), slogLevel(level), msg, args...)
}
func (a *hclogAdapter) Trace(msg string, args ...any) { a.Log(hclog.Trace, msg, args...) }
func (a *hclogAdapter) Debug(msg string, args ...any) { a.Log(hclog.Debug, msg, args...) }
func (a *hclogAdapter) Warn(msg string, args ...any)  { a.Log(hclog.Warn, msg, args...) }
func (a *hclogAdapter) Error(msg string, args ...any) { a.Log(hclog.Error, msg, args...) }

// Info logs the orderly exit of a plugin at debug level, like its start.
func (a *hclogAdapter) Info(msg string, args ...any) {
	if msg == "plugin process exited" {
		a.Debug(msg, args...)
		return
	}
	a.Log(hclog.Info, msg, args...)
}

// Named drops the name: the host's logger already names the driver.
func (a *hclogAdapter) Named(string) hclog.Logger { return a }

func (a *hclogAdapter) With(args ...any) hclog.Logger { return newHclog(a.slog.With(args...)) }

func (a *hclogAdapter) GetLevel() hclog.Level {
	for l := hclog.Trace; l <= hclog.Error; l++ {
		if a.slog.Enabled(context.Background(), slogLevel(l)) {
			return l
		}
	}
	return hclog.Off
}

func (a *hclogAdapter) IsTrace() bool { return a.GetLevel() == hclog.Trace }
