package flagjob

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	// quotedValue matches a value in double quotes up to its comma. A quote within it is written twice.
	quotedValue = lazy.Regexp(`^"((?:[^"]|"")*)"(?:,|$)`)
	// spacedRange matches a range with spaces in or around it.
	spacedRange = lazy.Regexp(`^\s*([+-]?[0-9]+)\s*\.\.\s*([+-]?[0-9]+)\s*$`)
	// unsupportedRange matches ranges that Sheaf does not expand: 0..8:4, a..e, {1..5}, 2024-01-01..2024-01-31.
	unsupportedRange = lazy.Regexp(`^[^/]*[^./]\.\.\.?[^./][^/]*$|^[0-9/]+[0-9]\.\.[0-9][0-9/]+$`)
	// arrayRange matches the ranges of Slurm and of array languages: 1-20, 0-8:4, 1-20%5, 1:20.
	arrayRange = lazy.Regexp(`^(0|[1-9][0-9]*)[-:]([1-9][0-9]*)(?:[:%][0-9]+)?$`)
	plainRange = lazy.Regexp(`^[+-]?[0-9]+\.\.[+-]?[0-9]+$`)
)

// parseSweepValues splits the values of -sweep at commas. A value with a comma or a newline needs double quotes.
func parseSweepValues(name, arg string) (values, warnings []string, err error) {
	rest, more := arg, true
	for more {
		if m := quotedValue.FindStringSubmatch(rest); m != nil {
			values = append(values, strings.ReplaceAll(m[1], `""`, `"`))
			rest, more = rest[len(m[0]):], strings.HasSuffix(m[0], ",")
			continue
		}
		var value string
		value, rest, more = strings.Cut(rest, ",")
		if trimmed := strings.TrimRight(value, "\r\n"); !more && trimmed != value {
			value = trimmed
			warnings = append(warnings, fmt.Sprintf("-sweep %s: the line end after the last value is dropped", name))
		}
		switch m := spacedRange.FindStringSubmatch(value); {
		case strings.Contains(value, "\n"):
			return nil, nil, exit.Usagef("-sweep %q: the values have several lines: put a value with a newline into double quotes",
				name+"="+arg)
		case m != nil:
			value = m[1] + ".." + m[2]
		case strings.HasPrefix(value, `"`):
			warnings = append(warnings, fmt.Sprintf("-sweep %s: the quotes in %s stay, "+
				"because they do not enclose the whole value", name, phrase.Escape(value)))
		case strings.TrimSpace(value) != value:
			warnings = append(warnings, fmt.Sprintf("-sweep %s: the value %q keeps its spaces\n"+
				"remove them, or put the value in double quotes", name, value))
		}
		values = append(values, value)
	}
	return values, warnings, nil
}

// sweepWarnings returns a warning for each parameter with a value that looks like a range, but is one value.
func sweepWarnings(s *sheaf.Split) (warnings []string) {
	if s == nil {
		return nil
	}
	for _, p := range s.Sweep {
		for _, v := range p.Values {
			isOtherRange := unsupportedRange.MatchString(v) && !plainRange.MatchString(v)
			if isOtherRange || isArrayRange(v) {
				if _, err := shard.NewSweep([]sheaf.Parameter{{Name: p.Name, Values: []string{v}}}); err != nil {
					break // it is reported as an error
				}
				warnings = append(warnings, fmt.Sprintf("%q of sweep parameter %s is one value, not a range\n"+
					"write a range of whole numbers as in 1..20, or list the values", v, phrase.Escape(p.Name)))
				break
			}
		}
	}
	return warnings
}

func isArrayRange(value string) bool {
	m := arrayRange.FindStringSubmatch(value)
	if m == nil {
		return false
	}
	first, _ := strconv.Atoi(m[1]) // the pattern admits only digits, and Atoi saturates
	last, _ := strconv.Atoi(m[2])
	return first < last
}
