package cron

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for machines without a database

	"github.com/sheaf-run/agent/sheaf"
)

// Schedule is a parsed cron expression in a time zone. It is safe for concurrent use.
type Schedule struct {
	minutes, hours, days, months, weekdays uint64 // a bit for each value

	followsElapsedTime bool // the hour has a * or steps, so daylight saving changes add or drop starts
	dayOrWeekday       bool // days and weekdays are both restricted: a date needs only one of them
	lastDay            bool // the day has L: the last day of each month
	zone               *time.Location
}

// field is one of the five fields of an expression.
type field struct {
	name     string
	min, max int
	maxStep  int      // the number of values: a longer step would suggest an interval that cron cannot express
	names    []string // for the values from min on
}

var fields = [5]field{
	{name: "minute", max: 59, maxStep: 60},
	{name: "hour", max: 23, maxStep: 24},
	{name: "day", min: 1, max: 31, maxStep: 31},
	{name: "month", min: 1, max: 12, maxStep: 12,
		names: []string{"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"}},
	{name: "weekday", max: 7, maxStep: 7, names: []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}}, // 7 is Sunday, too
}

// macros are names for common expressions.
var macros = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// maxExpression is the longest cron expression in bytes: a list of all minutes and much more.
const maxExpression = 1024

// Parse reads a cron expression and the name of a time zone; "" is UTC. An error names the argument in a jobspec's periodic
// block.
func Parse(cron, zone string) (*Schedule, error) {
	s := &Schedule{}
	if len(cron) > maxExpression {
		return nil, argumentError("cron", fmt.Sprintf("cron is %d bytes long", len(cron)),
			fmt.Sprintf("write at most %d bytes", maxExpression))
	}
	text := strings.ToLower(strings.TrimSpace(cron))
	if strings.HasPrefix(text, "@") {
		full, ok := macros[text]
		if !ok {
			return nil, argumentError("cron", fmt.Sprintf("there is no schedule %q", cron),
				`write @hourly, @daily, @weekly, @monthly or @yearly, or five fields as in "*/10 * * * *"`)
		}
		text = full
	}
	parts := strings.Fields(text)
	if len(parts) != len(fields) {
		return nil, argumentError("cron", fmt.Sprintf("cron %q has %d fields instead of 5", cron, len(parts)),
			`write minute, hour, day, month and weekday, as in "0 4 * * *", or "@daily"`)
	}
	for i, to := range []*uint64{&s.minutes, &s.hours, &s.days, &s.months, &s.weekdays} {
		set, err := fields[i].parse(parts[i], s)
		if err != nil {
			return nil, argumentError("cron", fmt.Sprintf("%s of cron %q: %v", fields[i].name, cron, err),
				fmt.Sprintf("write numbers from %d to %d, lists 1,2, ranges 1-5, steps */2, or *", fields[i].min, fields[i].max))
		}
		*to = set
	}
	s.weekdays |= s.weekdays >> 7 & 1
	s.followsElapsedTime = strings.ContainsAny(parts[1], "*?/")
	s.dayOrWeekday = !isWildcard(parts[2]) && !isWildcard(parts[4])
	var err error
	if s.zone, err = time.LoadLocation(zone); err != nil || strings.HasPrefix(strings.ToLower(zone), "local") { // each server has its own
		return nil, argumentError("time_zone", fmt.Sprintf("there is no time zone %q", zone),
			`write a name of the IANA database, as in "Europe/Berlin" or "UTC"`)
	}
	if s.isImpossible() {
		return nil, argumentError("cron", fmt.Sprintf("cron %q names a date that does not exist", cron), "correct the day or the month")
	}
	return s, nil
}

func argumentError(argument, msg, hint string) error {
	return sheaf.Invalid.New(msg).WithField("periodic." + argument).WithHint(hint)
}

// isWildcard reports whether a field of days does not restrict them. As in cronie, */2 does not make the other field an
// alternative.
func isWildcard(text string) bool { return text[0] == '*' || text[0] == '?' }

// parse returns a bit for each value that the text of a field selects. It records in s what the bits cannot express.
func (f field) parse(text string, s *Schedule) (set uint64, err error) {
	for item := range strings.SplitSeq(text, ",") {
		if item == "l" && f.name == "day" {
			s.lastDay = true
			continue
		}
		span, step, stepped := strings.Cut(item, "/")
		stride := 1
		if stepped {
			stride, err = strconv.Atoi(step)
			if err != nil || stride < 1 || stride > f.maxStep {
				return 0, fmt.Errorf("step %q is not a number from 1 to %d", step, f.maxStep)
			}
		}
		first, last := f.min, f.max
		if f.max == 7 {
			last = 6 // with * the Sunday counts once
		}
		if span != "*" && span != "?" {
			from, to, ranged := strings.Cut(span, "-")
			if first, err = f.value(from); err != nil {
				return 0, err
			}
			switch {
			case ranged:
				if last, err = f.value(to); err != nil {
					return 0, err
				}
				if last == 0 && f.max == 7 && first > 0 {
					last = 7 // fri-sun
				}
			case !stepped:
				last = first
			}
			if first > last {
				return 0, fmt.Errorf("range %q ends before it begins", span)
			}
		}
		for v := first; v <= last; v += stride {
			set |= 1 << v
		}
	}
	return set, nil
}

// value returns the number of a value, which may have a name.
func (f field) value(text string) (int, error) {
	for i, name := range f.names {
		if text == name {
			return f.min + i, nil
		}
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < f.min || n > f.max || text[0] == '+' || text[0] == '-' {
		return 0, fmt.Errorf("%q is not a value from %d to %d", text, f.min, f.max)
	}
	return n, nil
}

// isImpossible reports whether no date has a selected day and month, as in "0 0 30 2 *".
func (s *Schedule) isImpossible() bool {
	if s.dayOrWeekday || s.lastDay {
		return false // every week has the weekday, and every month a last day
	}
	first := bits.TrailingZeros64(s.days)
	for m := 1; m <= 12; m++ {
		if hasBit(s.months, m) && first <= maxDaysInMonth(m) {
			return false
		}
	}
	return true
}

// maxDaysInMonth returns the number of days that a month has at most.
func maxDaysInMonth(month int) int {
	return time.Date(2000, time.Month(month)+1, 0, 0, 0, 0, 0, time.UTC).Day()
}

func hasBit(set uint64, v int) bool { return set>>v&1 == 1 }
