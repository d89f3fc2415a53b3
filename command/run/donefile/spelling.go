package donefile

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// convention is one way to understand the numbers and dates of a table that a spreadsheet has saved.
type convention struct {
	isDayFirst bool // in 3/4/2026
	rounds     bool // drops the seconds of times, and the last digits of long numbers
}

var conventions = []convention{{false, false}, {true, false}, {false, true}, {true, true}}

const (
	// A spreadsheet shows numbers from longDigits on with shownDigits and an exponent, and keeps keptDigits.
	longDigits, shownDigits, keptDigits = 12, 6, 15
	// maxSpelledBytes exceeds any number or date.
	maxSpelledBytes = 64
)

var (
	number          = lazy.Regexp(`^[-+]?[\d.,]*\d[\d.,]*([eE][-+]?\d+)?%?$`)
	thousands       = lazy.Regexp(`^[-+]?[1-9]\d{0,2}(,\d{3})+(\.\d*)?%?$`)
	dottedThousands = lazy.Regexp(`^[-+]?[1-9]\d{0,2}(\.\d{3})+,\d*%?$`)
	timeOfDay       = lazy.Regexp(`(?:^|[T, ]+)(\d\d?):(\d\d)(?::(\d\d)(\.\d+)?)? ?([AP]M)?$`)

	dateLayouts = []string{"2006-1-2", "2006/1/2", "2.1.2006", "2.1.06", "2-Jan-2006", "2-Jan-06", "2 Jan 2006", "2 January 2006",
		"Jan 2, 2006", "January 2, 2006", "Jan 2 2006", "January 2 2006"}
	monthLayouts = []string{"2006-01", "Jan-06"}
	slashLayouts = map[bool][]string{false: {"1/2/2006", "1/2/06", "1-2-2006"}, true: {"2/1/2006", "2/1/06", "2-1-2006"}}
)

// normalize returns one spelling for all those of a number, a date or a truth value, and other text unchanged. isRounded reports
// that the value has a form in which a spreadsheet drops a part.
func (c convention) normalize(value string) (normal string, isRounded bool) {
	if strings.EqualFold(value, "true") || strings.EqualFold(value, "false") {
		return strings.ToLower(value), false
	}
	if len(value) > maxSpelledBytes || !strings.ContainsAny(value, "0123456789") {
		return value, false
	}
	if number.MatchString(value) {
		if normal, isRounded, ok := c.number(value); ok {
			return normal, isRounded
		}
	}
	date, clock := value, ""
	if m := timeOfDay.FindStringSubmatch(value); m != nil {
		hour, _ := strconv.Atoi(m[1]) // it has one or two digits
		if m[5] != "" {
			hour = hour%12 + map[string]int{"PM": 12}[m[5]]
		}
		date, clock, isRounded = strings.TrimSuffix(value, m[0]), fmt.Sprint(hour, ":", m[2]), m[3] == ""
		if seconds := m[3] + m[4]; !c.rounds && strings.Trim(seconds, "0.") != "" {
			clock += ":" + seconds
		}
	}
	if date == "" {
		return clock, isRounded
	}
	if len(date) < len("1/2/06") || !strings.ContainsAny(date, "-/. ") {
		return value, false
	}
	for _, layouts := range [][]string{dateLayouts, slashLayouts[c.isDayFirst]} {
		for _, layout := range layouts {
			if day, err := time.Parse(layout, date); err == nil {
				return day.Format("06-01-02 ") + strings.TrimPrefix(clock, "0:00"), isRounded
			}
		}
	}
	for _, layout := range monthLayouts {
		if month, err := time.Parse(layout, value); err == nil {
			return month.Format("06-01"), false
		}
	}
	return value, false
}

func (c convention) number(value string) (normal string, isRounded, ok bool) {
	if thousands.MatchString(value) {
		value = strings.ReplaceAll(value, ",", "")
	} else if dottedThousands.MatchString(value) {
		value = strings.ReplaceAll(value, ".", "")
	}
	value, isPercent := strings.CutSuffix(strings.Replace(value, ",", ".", 1), "%")
	x, err := strconv.ParseFloat(value, 64)
	if err != nil {
		return "", false, false
	}
	if isPercent {
		x /= 100
	}
	digits := strings.TrimLeft(value, "+-0")
	isInteger, hasExponent := !strings.ContainsAny(digits, ".eE"), strings.ContainsAny(digits, "eE")
	isLong := len(strconv.FormatFloat(max(x, -x), 'f', 0, 64)) >= longDigits
	switch {
	case c.rounds && isLong:
		isCut := len(digits) > keptDigits && strings.Trim(digits[keptDigits:], "0") == ""
		return strconv.FormatFloat(x, 'e', shownDigits-1, 64), hasExponent || isCut, true
	case isInteger && len(digits) > keptDigits: // a float would merge it with its neighbors
		return strings.TrimLeft(value, "+0"), false, true
	}
	return strconv.FormatFloat(x, 'e', keptDigits-1, 64), false, true
}

// key identifies some columns of a row, however their values are spelled.
func (c convention) key(values []string, columns []int) (key xxh3.Uint128, isRounded bool) {
	text := fmt.Sprint(c, columns)
	for _, column := range columns {
		normal, rounded := c.normalize(values[column])
		text, isRounded = text+strconv.Quote(normal), isRounded || rounded
	}
	return xxh3.HashString128(text), isRounded
}

// checkSpelling returns an error if the task of a pending row would get the values of a finished one that is gone, in another spelling.
func (m *matcher) checkSpelling(l *list, states []status) error {
	var pendingByKey map[xxh3.Uint128]int32 // built for the first row that is gone
	return m.eachUnclaimed(l, func(line string, values []string, columns []int) error {
		if pendingByKey == nil {
			pendingByKey = m.indexSpellings(states)
		}
		for _, c := range conventions {
			key, _ := c.key(values, m.neededAmong(columns))
			if member, found := pendingByKey[key]; found {
				hint := keyHint
				if m.hasKey {
					hint = "restore its spelling, or correct that line"
				}
				return fmt.Errorf("cannot tell whether %.200q is a new row, or the finished %.200q as a spreadsheet saves it\n%s",
					m.line(m.items.Cells(int(member)), columns), line, hint)
			}
		}
		return nil
	})
}

func (m *matcher) indexSpellings(states []status) map[xxh3.Uint128]int32 {
	index := map[xxh3.Uint128]int32{}
	for member, s := range states {
		if s != pending {
			continue
		}
		values := m.items.Cells(member)
		for _, shape := range m.shapes {
			columns := m.neededAmong(shape)
			for _, c := range conventions {
				if key, isRounded := c.key(values, columns); isRounded || !c.rounds {
					index[key] = int32(member)
				}
			}
		}
	}
	return index
}

// neededAmong returns those of a line's columns that a task gets, or all if it gets none of them.
func (m *matcher) neededAmong(columns []int) []int {
	needed := slices.DeleteFunc(slices.Clone(columns), func(column int) bool { return !slices.Contains(m.needed, column) })
	if len(needed) == 0 {
		return columns
	}
	return needed
}
