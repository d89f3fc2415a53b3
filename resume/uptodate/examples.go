package uptodate

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
)

// maxExamples is how many names a message lists.
const maxExamples = 3

// examples counts names and keeps the first few.
type examples struct {
	count int
	names []string
	more  bool // there are other names
}

func (e *examples) add(name string) {
	e.count++
	if e.more {
		return
	}
	name = strconv.Quote(strings.ReplaceAll(name, "\x00", " "))
	if slices.Contains(e.names, name) {
		return
	}
	e.more = len(e.names) == maxExamples
	if !e.more {
		e.names = append(e.names, name)
	}
}

// appendTo appends a message, unless there are no names. The format has a verb for the counted noun. The names end
// its first line, and a remedy may follow.
func (e *examples) appendTo(messages []string, format, noun string) []string {
	if e.count == 0 {
		return messages
	}
	message, remedy, hasRemedy := strings.Cut(fmt.Sprintf(format, phrase.Count(e.count, noun)), "\n")
	message += ": " + strings.Join(e.names, ", ")
	if e.more {
		message += ", …"
	}
	if hasRemedy {
		message += "\n" + remedy
	}
	return append(messages, message)
}

// invalid returns the message of appendTo as an error. There must be names.
func (e *examples) invalid(format, noun string) *sheaf.Error {
	return sheaf.Invalid.New(e.appendTo(nil, format, noun)[0])
}
