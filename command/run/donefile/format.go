package donefile

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/zeebo/xxh3"
)

const byteOrderMark = "\ufeff"

// format converts between the values of items and lines. A line is one value, or fields NAME=VALUE with tabs between them.
type format struct {
	names   []string // of the columns
	isPlain bool     // a line is one value
	hasKey  bool     // -done-by has chosen the columns, so others in a line do not matter
	written []int    // the columns of a new line
	needed  []int    // those that every line must have, because tasks get them

	// areFiles says that the first column has paths. Plain lines may be paths too: lists become files once all their paths exist.
	areFiles bool
	workDirs []string // as the shell spells it, and without links
}

// line returns some columns of a member as they are written.
func (f *format) line(values []string, columns []int) string {
	return f.join(values, columns, f.shorten)
}

// key identifies some columns of a member, however its path is spelled.
func (f *format) key(values []string, columns []int) xxh3.Uint128 {
	return xxh3.HashString128(f.join(values, columns, func(value string) string {
		if value = f.shorten(value); strings.HasPrefix(value, "../") && len(f.workDirs) > 0 && path.Clean(value) == value {
			return f.shorten(path.Join(f.workDirs[len(f.workDirs)-1], value))
		}
		return value
	}))
}

func (f *format) join(values []string, columns []int, spell func(path string) string) string {
	if f.isPlain {
		return quote(spell(values[0]), "")
	}
	fields := make([]string, len(columns))
	for i, column := range columns {
		value := values[column]
		if column == 0 && f.areFiles {
			value = spell(value)
		}
		fields[i] = quote(f.names[column], "=") + "=" + quote(value, "")
	}
	return strings.Join(fields, "\t")
}

// shorten returns a path clean, and relative if it is in the working directory. Text that names no file loses at most that prefix.
func (f *format) shorten(value string) string {
	if clean := filepath.ToSlash(filepath.Clean(value)); clean != value {
		if isSurelySame := f.areFiles && !strings.Contains(value, "/.."); isSurelySame || isSameFile(value, clean) || value == "./"+clean {
			value = clean
		}
	}
	for _, dir := range f.workDirs {
		if rest, found := strings.CutPrefix(value, dir); found && len(rest) > 1 && rest[0] == '/' && path.Clean(rest) == rest {
			return rest[1:]
		}
	}
	return value
}

func isSameFile(a, b string) bool {
	if strings.Contains(a, "://") {
		return false
	}
	x, _ := os.Stat(a) // SameFile accepts nil
	y, _ := os.Stat(b)
	return os.SameFile(x, y)
}

// quote quotes a string that would not survive an editor or the parser, or that has a special character.
func quote(s, special string) string {
	if s == "" || s[0] == '"' || strings.TrimSpace(s) != s || strings.ContainsAny(s, special) || strings.Contains(s, byteOrderMark) ||
		!utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl) {
		return strconv.Quote(s)
	}
	return s
}

func unquote(s string) string {
	if strings.HasPrefix(s, `"`) {
		if plain, err := strconv.Unquote(s); err == nil {
			return plain
		}
	}
	return s
}

// parse returns the values of a line, and the sorted columns by which it is compared. ok is false if it lacks one that is needed, or has
// one that is gone and may have told rows apart.
func (f *format) parse(line string) (values []string, columns []int, ok bool) {
	if f.isPlain {
		isOfProduct := strings.HasPrefix(line, f.names[0]+"=") && strings.Contains(line, "\t")
		return []string{unquote(line)}, f.written, !isOfProduct
	}
	values = make([]string, len(f.names))
	for field := range strings.SplitSeq(line, "\t") {
		name, value, found := strings.Cut(field, "=")
		if quoted, err := strconv.QuotedPrefix(field); err == nil && field[0] == '"' {
			name = unquote(quoted)
			value, found = strings.CutPrefix(field[len(quoted):], "=")
		}
		i := slices.IndexFunc(f.written, func(column int) bool { return f.names[column] == name && !slices.Contains(columns, column) })
		switch {
		case !found, i < 0 && !f.hasKey:
			return nil, nil, false
		case i >= 0:
			values[f.written[i]], columns = unquote(value), append(columns, f.written[i])
		}
	}
	slices.Sort(columns)
	return values, columns, !slices.ContainsFunc(f.needed, func(column int) bool { return !slices.Contains(columns, column) })
}
