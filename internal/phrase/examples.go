package phrase

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// MaxExamples is how many names a message lists.
const MaxExamples = 3

// Examples counts names and keeps the first few.
type Examples struct {
	count int
	names []string
}

// Add adds a name.
func (e *Examples) Add(name string) {
	if slices.Contains(e.names, strconv.Quote(name)) {
		return
	}
	e.count++
	if e.count <= MaxExamples {
		e.names = append(e.names, strconv.Quote(name))
	}
}

// String lists the names.
func (e Examples) String() string {
	names := strings.Join(e.names, ", ")
	if e.count > MaxExamples {
		names += " and " + Comma(e.count-MaxExamples) + " more"
	}
	return names
}

// AppendTo appends a message, unless there are no names. The format has a verb for them.
func (e *Examples) AppendTo(messages []string, format string) []string {
	if e.count == 0 {
		return messages
	}
	return append(messages, fmt.Sprintf(format, e))
}
