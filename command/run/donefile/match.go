package donefile

import (
	"fmt"
	"path"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/items"
)

const keyHint = "name the columns that identify a row, as in -done-by id"

// status is what the list says about a member.
type status uint8

const (
	pending status = iota
	listed
	duplicate // of an earlier member
)

// unclaimed is the owner of a line that stands for no member.
const unclaimed = -1

// matcher compares members with lines. Where it cannot tell whether two rows are one, it returns an error.
type matcher struct {
	*format
	items  *items.List
	owners map[xxh3.Uint128]int32 // by the key of each line, and of each pending member: the first member that has it
	shapes [][]int                // the sets of columns among the lines
}

func (m *matcher) addLine(line string) error {
	values, columns, ok := m.parse(line)
	if !ok {
		return fmt.Errorf("it has a line with other columns than these items: %.200q\n"+
			"edit its lines, or name another file; for -rows, you can also %s", line, keyHint)
	}
	if !slices.ContainsFunc(m.shapes, func(shape []int) bool { return slices.Equal(shape, columns) }) {
		m.shapes = append(m.shapes, columns)
	}
	m.owners[m.key(values, columns)] = unclaimed
	return nil
}

// hasLine reports whether a line was added. It is valid until the first call of match.
func (m *matcher) hasLine(line string) (found bool) {
	if values, columns, ok := m.parse(line); ok {
		_, found = m.owners[m.key(values, columns)]
	}
	return found
}

// match returns the status of the next member.
func (m *matcher) match(member int) (s status, _ error) {
	values := m.items.Cells(member)
	for _, columns := range m.shapes {
		key := m.key(values, columns)
		switch owner, found := m.owners[key]; {
		case !found:
		case owner == unclaimed:
			m.owners[key], s = int32(member), listed
		case m.isPlain || m.areFiles || slices.Equal(m.items.Cells(int(owner)), values):
			s = duplicate
		default:
			return s, fmt.Errorf("%.200q stands for two rows, %.100q and %.100q\n%s",
				m.line(values, columns), m.items.Cells(int(owner)), values, keyHint)
		}
	}
	if s == pending {
		m.owners[m.key(values, m.written)] = int32(member)
	}
	return s, nil
}

// checkEdits returns an error if the task of a pending row would get the same values as that of a finished row which is gone.
func (m *matcher) checkEdits(l *list, states []status) error {
	if len(m.needed) == len(m.written) {
		return nil
	}
	byTask := map[xxh3.Uint128]int32{}
	for member, s := range states {
		if s == pending {
			byTask[m.key(m.items.Cells(member), m.needed)] = int32(member)
		}
	}
	return m.eachUnclaimed(l, func(line string, values []string, _ []int) error {
		if member, found := byTask[m.key(values, m.needed)]; found {
			return fmt.Errorf("cannot tell whether %.200q is a new row, or an edit of the finished %.200q\n%s",
				m.line(m.items.Cells(int(member)), m.written), line, keyHint)
		}
		return nil
	})
}

// eachUnclaimed calls visit with each line that stands for no member.
func (m *matcher) eachUnclaimed(l *list, visit func(line string, values []string, columns []int) error) error {
	_, err := l.read(func(line string) error {
		if values, columns, ok := m.parse(line); ok && m.owners[m.key(values, columns)] == unclaimed {
			return visit(line, values, columns)
		}
		return nil
	})
	return err
}

// hasUnclaimed reports whether a line stands for no member.
func (m *matcher) hasUnclaimed() bool {
	for _, owner := range m.owners {
		if owner == unclaimed {
			return true
		}
	}
	return false
}

// matchVanished finds the lines that were written while their items were paths, and so are clean: "dir" for "dir/".
func (m *matcher) matchVanished(states []status) {
	for member, s := range states {
		value := m.items.Values(member)[0]
		clean := path.Clean(value)
		if s != pending || clean == value {
			continue
		}
		if key := m.key([]string{clean}, m.written); m.owners[key] == unclaimed {
			m.owners[key], states[member] = int32(member), listed
		}
	}
}
