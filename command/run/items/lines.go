package items

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// readLines reads the items from stdin. They are files if all of them exist.
func (l *List) readLines(ctx context.Context) error {
	l.Kind = Lines
	text, err := rows.OpenText(ctx, l.options.Stdin, l.options.Null)
	if err != nil {
		return l.stdinError(err, 1)
	}
	defer text.Close()
	end := byte(0)
	if !l.options.Null {
		end = text.LineEnd
	}
	in := bufio.NewScanner(text)
	in.Buffer(make([]byte, 2*sheaf.MaxRowKey), 0)
	in.Split(splitAt(end))
	line := 1
	for ; in.Scan(); line++ {
		if err := l.addLine(in.Text(), line); err != nil {
			return err
		}
	}
	if err := in.Err(); err != nil {
		return l.stdinError(err, line)
	}
	l.piped = len(l.values) > 0
	return l.detectFiles(ctx)
}

func splitAt(end byte) bufio.SplitFunc {
	return func(data []byte, atEOF bool) (int, []byte, error) {
		if i := bytes.IndexByte(data, end); i >= 0 {
			return i + 1, data[:i], nil
		}
		if atEOF && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	}
}

// addLine adds the item of a line, unless that is blank.
func (l *List) addLine(value string, line int) error {
	if !l.options.Null {
		value = trimCarriageReturns(value)
		if strings.TrimSpace(value) == "" {
			return nil
		}
	}
	switch {
	case strings.IndexByte(value, 0) >= 0:
		return sheaf.Invalid.Errorf("line %d of stdin has a NUL byte", line).
			WithHint("add -0 if NUL bytes end the items, as with find -print0; otherwise save the list as UTF-8")
	case len(value) > sheaf.MaxRowKey:
		return l.longLineError(line)
	case isSetAside(value), l.isDoneFile(value):
		return nil
	case len(l.values) == sheaf.MaxPartitions:
		return tooManyError()
	}
	l.values = append(l.values, l.arena.join(value, ""))
	return nil
}

// isSetAside reports whether a line is a path that Sheaf has set aside, as find prints it.
func isSetAside(line string) bool {
	if !strings.Contains(line, workdir.ReservedPrefix) {
		return false
	}
	return slices.ContainsFunc(strings.Split(filepath.ToSlash(line), "/"), workdir.IsSkipped) && exists(line)
}

// trimCarriageReturns drops what precedes the newline in the line ends of Windows, unless it is part of a file's name.
func trimCarriageReturns(line string) string {
	if strings.HasSuffix(line, "\r") && !exists(line) {
		return strings.TrimRight(line, "\r")
	}
	return line
}

// stdinError explains why reading has failed in a line.
func (l *List) stdinError(err error, line int) error {
	switch {
	case errors.Is(err, bufio.ErrTooLong):
		return l.longLineError(line)
	case errors.Is(err, rows.ErrTooLong):
		return sheaf.TooLarge.New("the list on stdin is too large").WithLimitf("%d MiB", rows.MaxTable>>20).
			WithHint("add -pipe to give the tasks pieces of stdin, or divide the list among several runs")
	}
	return fmt.Errorf("read the items from stdin: %w", err)
}

func (l *List) longLineError(line int) error {
	hint := "add -0 if NUL bytes end the items, or -pipe to give the tasks pieces of stdin"
	if l.options.Null {
		hint = "leave out -0 if newlines end the items"
	}
	return sheaf.TooLarge.Errorf("item %d of stdin is too long", line).WithLimitf("%d bytes", sheaf.MaxRowKey).WithHint(hint)
}
