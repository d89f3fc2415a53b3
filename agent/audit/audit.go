// Package audit writes an agent's audit log: a line of JSON for each request that changes something, and for each one
// that was rejected. The files never exceed their limit: the oldest records go first.
//
// Requests never wait for the log. If its disk is full or broken, records go to the agent's own log until writes succeed again.
// Rejected requests, and those that fail without a token, are only counted beyond a rate, so that nobody without permissions can
// push out the records of others. All methods may be called concurrently.
package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

const (
	// numFiles is how many files share the limit: a rotation drops at most a quarter of the records.
	numFiles = 4
	// MinSize is the lowest limit: some thousand records.
	MinSize = 1 << 20
	// DefaultSize is the default limit: some 200,000 records, more than a year of a small team.
	DefaultSize = 64 << 20

	// rejectedBurst is how many requests of callers without permissions may be recorded in a burst. After that, one is recorded
	// per rejectedInterval.
	rejectedBurst    = 100
	rejectedInterval = time.Second
)

// Config configures a log.
type Config struct {
	File    string       // older records are in File.1 and so on
	MaxSize int64        // bytes, of all files together
	Logger  *slog.Logger // for problems, and for records that cannot be written
	Copy    bool         // write every record to Logger too
}

// Log is an audit log.
type Log struct {
	conf Config
	now  func() time.Time

	mu      sync.Mutex
	file    *os.File // nil after a failure to open it
	info    fs.FileInfo
	size    int64
	failing bool

	tokens     float64 // token bucket for requests of callers without permissions
	lastRefill time.Time
	omitted    int

	written, lost uint64
}

// Open opens the log, whose directory is created if needed.
func Open(conf Config) (*Log, error) {
	l := &Log{conf: conf, now: time.Now, tokens: rejectedBurst}
	err := os.MkdirAll(filepath.Dir(conf.File), 0o700)
	if err == nil {
		err = l.open()
	}
	if err != nil {
		return nil, sheaf.Invalid.New("open the audit log").WithCause(err).WithField("audit.file").
			WithHint("name a file in a directory that the agent's user can write to, or set audit { enabled = false }")
	}
	return l, nil
}

// open opens the file for appending, readable by its owner alone, and terminates a line that a crash has truncated.
func (l *Log) open() error {
	f, err := os.OpenFile(l.conf.File, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && info.Mode().Perm()&0o077 != 0 {
		err = f.Chmod(0o600)
		if errors.Is(err, os.ErrPermission) && info.Mode().Perm()&0o007 == 0 { // an earlier user has passed it on by its group
			err = nil
		}
	}
	size := int64(0)
	if err == nil {
		size = info.Size()
	}
	if err == nil && size > 0 {
		last := make([]byte, 1)
		_, err = f.ReadAt(last, size-1)
		if err == nil && last[0] != '\n' {
			_, err = f.WriteString("\n")
			size++
		}
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.file, l.info, l.size = f, info, size
	return nil
}

// Write adds a record. It fills in the time.
func (l *Log) Write(r Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Time = l.now().UTC()
	if (r.Result == Rejected || r.Result == Failed && r.Token == "") && !l.allow(r.Time) {
		l.omitted++
		return
	}
	r.Omitted, l.omitted = l.omitted, 0
	line, err := r.line()
	if err == nil {
		err = l.append(line)
	}
	if err == nil {
		l.written++
		if l.failing {
			l.failing = false
			l.conf.Logger.Info("the audit log is written again", "file", l.conf.File)
		}
	} else {
		l.lost++
		if !l.failing {
			l.failing = true
			l.conf.Logger.Error("the audit log cannot be written: until its disk has free space, records go only to this log",
				"file", l.conf.File, "error", err)
		}
	}
	if l.failing || l.conf.Copy {
		l.conf.Logger.Info("audit", "record", string(line[:max(len(line)-1, 0)]))
	}
}

// allow reports whether a request of a caller without permissions may be recorded now.
func (l *Log) allow(now time.Time) bool {
	l.tokens = min(l.tokens+float64(now.Sub(l.lastRefill))/float64(rejectedInterval), rejectedBurst)
	l.lastRefill = now
	if l.tokens < 1 {
		return false
	}
	l.tokens--
	return true
}

// append writes a whole line or nothing.
func (l *Log) append(line []byte) error {
	if l.file != nil {
		// Somebody may have moved the file away or deleted it.
		if info, err := os.Stat(l.conf.File); err != nil || !os.SameFile(info, l.info) {
			l.close()
		}
	}
	if l.file != nil && l.size > 0 && l.size+int64(len(line)) > l.conf.MaxSize/numFiles {
		if err := l.rotate(); err != nil {
			return err
		}
	}
	if l.file == nil {
		if err := l.open(); err != nil {
			return err
		}
	}
	n, err := l.file.Write(line)
	if err != nil {
		if n > 0 {
			err = errors.Join(err, l.file.Truncate(l.size))
		}
		return fmt.Errorf("write the audit log: %w", err)
	}
	l.size += int64(n)
	return nil
}

// rotate renames each file to the next older one, which replaces the oldest.
func (l *Log) rotate() error {
	l.close()
	name := func(i int) string {
		if i == 0 {
			return l.conf.File
		}
		return l.conf.File + "." + strconv.Itoa(i)
	}
	for i := numFiles - 2; i >= 0; i-- {
		if err := os.Rename(name(i), name(i+1)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("rotate the audit log: %w", err)
		}
	}
	return nil
}

func (l *Log) close() {
	if l.file != nil {
		_ = l.file.Close() // every write has returned
		l.file = nil
	}
}

// Stats returns how many records were written to the file, and how many were lost to disk errors.
func (l *Log) Stats() (written, lost uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written, l.lost
}

// Close closes the file. A later Write opens it again.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.close()
	return nil
}
