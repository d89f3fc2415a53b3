package items

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/userfile"
	"github.com/sheaf-run/agent/data/dialect"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/sheaf"
)

// listedPath is the value of List.skips for a path that no glob found.
const listedPath = math.MaxUint16

// readArgs lists the files of globs and paths. A path that several arguments name is one item.
func (l *List) readArgs(ctx context.Context) error {
	l.Kind = Files
	out, err := l.resolveOutDir()
	if err != nil {
		return err
	}
	args, unmatched := slices.Clone(l.options.Args), map[int]error{}
	for i, arg := range args {
		if _, err := os.Lstat(arg); err != nil {
			arg = userfile.ExpandHome(arg)
			args[i] = arg
		}
		_, err := os.Lstat(arg)
		switch {
		case err == nil && !l.meansGlob(ctx, arg, args, out):
			l.values, l.skips = append(l.values, GuardDash(arg)), append(l.skips, listedPath)
		case !isGlob(arg):
			unmatched[i] = sheaf.Invalid.Errorf("cannot use %q as an item: %v", arg, cause(err)).
				WithHint("name files or quoted globs before --, and the command after it; for other values use -sweep NAME=A,B")
		default:
			unmatched[i] = l.expand(ctx, arg, out)
		}
		if err := unmatched[i]; err != nil && (l.options.Amend == nil || sheaf.ClassOf(err) != sheaf.Invalid) {
			return err
		}
	}
	if len(l.options.Args) > 1 || strings.Contains(l.options.Args[0], "{") || strings.Count(l.options.Args[0], "**") > 1 {
		l.dropDuplicates()
	}
	if err := l.dropStreams(); err != nil {
		return err
	}
	if l.options.Amend != nil {
		if err := l.amendFiles(args, unmatched); err != nil {
			return err
		}
	}
	return l.inspectFiles(ctx, out)
}

// cause returns an error without the operation and the path.
func cause(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// GuardDash keeps a program from reading a path as an option.
func GuardDash(path string) string {
	if strings.HasPrefix(path, "-") {
		return "./" + path
	}
	return path
}

// dropDuplicates keeps the first of equal paths. Sorting needs a tenth of the memory of a map.
func (l *List) dropDuplicates() {
	order := l.sortedMembers(func(m int32) string { return strings.TrimPrefix(l.values[m], "./") })
	duplicate := make([]bool, len(order))
	for i := 1; i < len(order); i++ {
		duplicate[order[i]] = strings.TrimPrefix(l.values[order[i]], "./") == strings.TrimPrefix(l.values[order[i-1]], "./")
	}
	n, warned := 0, false
	for m := range l.values {
		if !duplicate[m] {
			l.values[n], l.skips[n] = l.values[m], l.skips[m]
			n++
		} else if l.skips[m] == listedPath && !warned {
			warned = true
			l.Warnings = append(l.Warnings, fmt.Sprintf("%q is named more than once, but each path is one item", l.values[m]))
		}
	}
	l.values, l.skips = l.values[:n], l.skips[:n]
}

// sortedMembers returns the members in the order of a key. Members with equal keys keep their order.
func (l *List) sortedMembers(key func(member int32) string) []int32 {
	order := make([]int32, l.memberCount())
	for m := range order {
		order[m] = int32(m)
	}
	slices.SortFunc(order, func(a, b int32) int {
		if c := strings.Compare(key(a), key(b)); c != 0 {
			return c
		}
		return int(a - b)
	})
	return order
}

// readLines reads the items from stdin. They are files if all of them exist.
func (l *List) readLines(ctx context.Context) error {
	l.Kind = Lines
	end := byte('\n')
	if l.options.Null {
		end = 0
	}
	in := bufio.NewScanner(l.options.Stdin)
	in.Buffer(make([]byte, 2*sheaf.MaxRowKey), 0)
	in.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if i := bytes.IndexByte(data, end); i >= 0 {
			return i + 1, data[:i], nil
		} else if atEOF && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	})
	size, line := 0, 1
	for ; in.Scan() && ctx.Err() == nil; line++ {
		value := in.Text()
		if !l.options.Null {
			if line == 1 {
				value = strings.TrimPrefix(value, dialect.ByteOrderMark)
			}
			if value = trimCarriageReturn(value); value == "" {
				continue
			}
		}
		size += len(value)
		switch {
		case strings.IndexByte(value, 0) >= 0:
			return sheaf.Invalid.Errorf("line %d of stdin has a NUL byte", line).
				WithHint("add -0 if NUL bytes end the items, as with find -print0; save a list in UTF-16 as UTF-8")
		case len(value) > sheaf.MaxRowKey:
			return l.longLineError(line)
		case size > rows.MaxTable:
			return sheaf.TooLarge.New("the list on stdin is too large").WithLimitf("%d MiB", rows.MaxTable>>20).
				WithHint("add -pipe to give the tasks pieces of stdin, or divide the list among several runs")
		case len(l.values) == sheaf.MaxPartitions:
			return tooManyError()
		}
		l.values = append(l.values, l.arena.join(value, ""))
	}
	switch err := in.Err(); {
	case ctx.Err() != nil: // Ctrl-C also stops the writer of a pipe, so the list may be incomplete
		return ctx.Err()
	case errors.Is(err, bufio.ErrTooLong):
		return l.longLineError(line)
	case err != nil:
		return fmt.Errorf("read the items from stdin: %w", err)
	}
	l.piped = len(l.values) > 0
	return l.detectFiles(ctx)
}

// trimCarriageReturn drops the first half of a Windows line end, unless it is part of a file's name.
func trimCarriageReturn(line string) string {
	trimmed, ok := strings.CutSuffix(line, "\r")
	if ok && !exists(line) {
		return trimmed
	}
	return line
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func (l *List) longLineError(line int) error {
	hint := "add -0 if NUL bytes end the items, or -pipe to give the tasks pieces of stdin"
	if l.options.Null {
		hint = "leave out -0 if newlines end the items"
	}
	return sheaf.TooLarge.Errorf("item %d of stdin is too long", line).WithLimitf("%d bytes", sheaf.MaxRowKey).WithHint(hint)
}

// detectFiles turns lines into files if all of them exist.
func (l *List) detectFiles(ctx context.Context) error {
	gone, err := l.amendLines()
	if err != nil {
		return err
	}
	missing := slices.IndexFunc(l.values, func(path string) bool { return ctx.Err() != nil || !gone[path] && !exists(path) })
	if missing > 0 && l.options.OutDir != "" {
		l.Warnings = append(l.Warnings, fmt.Sprintf("%q is not a file, so the items are lines and {out} is the number of the line",
			l.values[missing]))
	}
	if missing >= 0 || len(l.values) == 0 {
		return ctx.Err()
	}
	l.Kind, l.skips = Files, slices.Repeat([]uint16{listedPath}, len(l.values))
	for m, path := range l.values {
		l.values[m] = GuardDash(path)
	}
	if err := l.dropStreams(); err != nil {
		return err
	}
	out, err := l.resolveOutDir()
	if err != nil {
		return err
	}
	return l.inspectFiles(ctx, out)
}

// inspectFiles finds what -o and -max-bytes need to know about the files.
func (l *List) inspectFiles(ctx context.Context, out *outDir) error {
	for m, path := range l.values {
		if err := ctx.Err(); err != nil {
			return err
		}
		if l.options.MaxBytes > 0 {
			l.sizes = append(l.sizes, userfile.TreeSize(path))
		}
		if l.options.OutDir == "" || l.skips[m] != listedPath {
			continue
		}
		dir := filepath.Dir(l.absolute(path))
		if l.base == "" {
			l.base = dir
		}
		for _, ok := below(l.base, dir); !ok && l.base != filepath.Dir(l.base); _, ok = below(l.base, dir) {
			l.base = filepath.Dir(l.base)
		}
		for _, name := range out.locate(l.absolute(path)) {
			l.inOut[name] = m
		}
	}
	return nil
}

func (l *List) absolute(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(l.workDir, path)
}

// below returns a path relative to a directory that is or contains it. Both are absolute and clean.
func below(dir, path string) (string, bool) {
	if path == dir {
		return "", true
	}
	return strings.CutPrefix(path, strings.TrimSuffix(dir, string(filepath.Separator))+string(filepath.Separator))
}
