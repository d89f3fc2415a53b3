package envvar

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// maxTextBytes and maxProgramBytes are the sizes of the largest files that are searched for names.
	maxTextBytes, maxProgramBytes = 16 << 20, 512 << 20
	// headBytes is how much of a file shows whether it is text.
	headBytes = 4096
	// minEmbeddedLen is the length from which a name counts within a word of a compiled program, whose strings may have no ends.
	minEmbeddedLen = 4
)

// IsExempt reports whether a change of a variable repeats no task although a file of the task names it.
func IsExempt(name string) bool {
	return IsUncompared(name) || IsLogin(name) || IsAmbient(name) || ofCI().MatchString(name)
}

// Named returns the first of some names that is a word of a text, or "".
func Named(text string, names []string) string {
	isWordByte := func(i int) bool {
		return i >= 0 && i < len(text) &&
			(text[i] == '_' || text[i] < utf8.RuneSelf && unicode.In(rune(text[i]), unicode.Letter, unicode.Digit))
	}
	for _, name := range names {
		for start := 0; name != ""; start++ {
			at := strings.Index(text[start:], name)
			if at < 0 {
				break
			}
			if start += at; !isWordByte(start-1) && !isWordByte(start+len(name)) && !opensPlaceholder(text[:start]) {
				return name
			}
		}
	}
	return ""
}

// opensPlaceholder reports whether a text ends with the brace of {name}, rather than that of ${name} or Perl's $ENV{name}.
func opensPlaceholder(text string) bool {
	before, hasBrace := strings.CutSuffix(text, "{")
	return hasBrace && !strings.HasSuffix(before, "$") && !strings.HasSuffix(before, "ENV")
}

// NamedInFile is Named for a text file or a compiled program. Any other file names nothing.
func NamedInFile(path string, names []string) string {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxProgramBytes {
		return ""
	}
	f, err := os.Open(path)
	if err != nil { // tasks cannot read it either
		return ""
	}
	defer f.Close()
	var content strings.Builder
	_, _ = io.CopyN(&content, f, headBytes) // likewise
	isProgram := strings.HasPrefix(content.String(), "\x7fELF")
	if !isProgram && (info.Size() > maxTextBytes || strings.Contains(content.String(), "\x00")) {
		return ""
	}
	content.Grow(int(info.Size()))
	_, _ = io.Copy(&content, f) // likewise
	for _, name := range names {
		if isProgram && len(name) >= minEmbeddedLen && strings.Contains(content.String(), name) {
			return name
		}
	}
	return Named(content.String(), names)
}

// lookup matches how other languages than the shell read a variable: os.environ["A"], getenv("A"), $ENV{A}, process.env.A, printenv A.
var lookup = lazy.Regexp(`(?:(?i:environ|getenv|\benv)(?:\.get|\.fetch|::var)?\s*[\[({]\s*["']?|process\.env\.|\bprintenv\s+|` +
	`\bget\(ENV,\s*")([A-Za-z_]\w*)`)

// destructuring matches JavaScript's const {A, B = 1} = process.env, and field a name in it.
var destructuring, field = lazy.Regexp(`\{([^{}]*)\}\s*=\s*process\.env\b`), lazy.Regexp(`(?:^|,)\s*([A-Za-z_]\w*)`)

// comment matches a line that is one in most scripts.
var comment = lazy.Regexp(`(?m)^\s*#.*`)

// Read returns the variables that a script takes from its environment. Only in a shell script does $NAME read one.
func Read(script string, isShell bool) (names []string) {
	script = comment().ReplaceAllString(script, "")
	for _, m := range lookup().FindAllStringSubmatch(script, -1) {
		names = append(names, m[1])
	}
	for _, m := range destructuring().FindAllStringSubmatch(script, -1) {
		for _, name := range field().FindAllStringSubmatch(m[1], -1) {
			names = append(names, name[1])
		}
	}
	if isShell {
		names = append(names, Spelled(script)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// IsAssigned reports whether a script gives a variable a value of its own. A=${A:-1} only gives it a default, and so does an assignment
// after a test whether it is set. A search path that is extended is that of each machine.
func IsAssigned(script, name string) bool {
	quoted := regexp.QuoteMeta(name)
	script = destructuring().ReplaceAllString(comment().ReplaceAllString(script, ""), "")
	test := regexp.MustCompile(`-[znv] +"?\$?\{?` + quoted + `\b|\$\{` + quoted + `:?[-=+?]|` +
		`["']` + quoted + `["'] +(not +)?in +os\.environ`)
	if at := test.FindStringIndex(script); at != nil && !slices.Contains(searchPaths, name) {
		script = script[:at[1]]
	}
	assignment := regexp.MustCompile(`(?:^|[\s;&|(])` + quoted + `=(\S*)|\b(?:for|read(?:\s+-?\w+)*?|env\s+-u)\s+` + quoted + `\b|` +
		`["']` + quoted + `["']\]\s*=[^=]`)
	return slices.ContainsFunc(assignment.FindAllStringSubmatch(script, -1), func(m []string) bool {
		return !slices.Contains(Spelled(m[1]), name) || slices.Contains(searchPaths, name)
	})
}

// Unsent returns the sorted variables of this process that tasks do not get, except those that describe a login or a machine.
func Unsent(isSent func(name string) bool) (names []string) {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if value != "" && word.FindString(name) == name && !isSent(name) && !IsAmbient(name) && !IsLogin(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
