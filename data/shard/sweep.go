package shard

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Sweep enumerates the combinations of a job's parameters. The last parameter changes fastest.
type Sweep struct {
	params []paramValues
	total  int
}

// paramValues are the values of a parameter: literals and ranges in order.
type paramValues struct {
	runs  []valueRun
	count int
}

// valueRun is a literal, or the integers from first on, each with at least width characters.
type valueRun struct {
	literal string
	count   int
	first   int64
	step    int64 // 0 for a literal, else 1 or -1
	width   int
}

func (r *valueRun) at(i int) string {
	if r.step == 0 {
		return r.literal
	}
	n := r.first + int64(i)*r.step
	if r.width == 0 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%0*d", r.width, n)
}

// NewSweep checks the parameters of a job. Its error has class Invalid.
func NewSweep(params []sheaf.Parameter) (*Sweep, error) {
	s := &Sweep{total: 1}
	names := make([]string, 0, len(params))
	for _, p := range params {
		names = append(names, p.Name)
		v, err := parseValues(p)
		if err != nil {
			return nil, err
		}
		s.params = append(s.params, v)
	}
	if err := checkColumns("sweep", "parameter", names); err != nil {
		return nil, err
	}
	for _, v := range s.params {
		if s.total > sheaf.MaxPartitions/v.count {
			return nil, s.tooManyError()
		}
		s.total *= v.count
	}
	return s, nil
}

func (s *Sweep) tooManyError() error {
	var counts []string
	for _, v := range s.params {
		n := strconv.Itoa(v.count)
		if v.count > sheaf.MaxPartitions {
			n = "more than " + strconv.Itoa(sheaf.MaxPartitions)
		}
		counts = append(counts, n)
	}
	return sheaf.Invalid.Errorf("the sweep has too many combinations: %s", strings.Join(counts, " × ")).WithField("split.sweep").
		WithLimitf("%d partitions", sheaf.MaxPartitions).
		WithHint("sweep fewer values, or let each task go through one of the parameters itself")
}

// parseValues returns the values of a parameter.
func parseValues(p sheaf.Parameter) (paramValues, error) {
	var v paramValues
	for _, value := range p.Values {
		r, err := parseRun(p.Name, value)
		if err != nil {
			return v, err
		}
		v.runs = append(v.runs, r)
		v.count = min(v.count+r.count, sheaf.MaxPartitions+1)
	}
	if v.count == 0 {
		return v, invalid("split.sweep", fmt.Sprintf("parameter %q has no values", p.Name), "list at least one, or leave the parameter out")
	}
	return v, nil
}

// rangePattern matches values that are meant as ranges. A path such as "../data" is none.
var rangePattern = lazy.Regexp(`^([+-]?[0-9][0-9.eE_]*?)?\.\.([+-]?[0-9][0-9.eE_]*)?$`)

// parseRun reads a value: "a..b" is a range of integers, anything else a literal.
func parseRun(name, value string) (valueRun, error) {
	if strings.IndexByte(value, 0) >= 0 {
		return valueRun{}, invalid("split.sweep", fmt.Sprintf("a value of parameter %q contains a NUL byte", name),
			"no program can be given one")
	}
	m := rangePattern.FindStringSubmatch(value)
	if m == nil || value == ".." {
		return valueRun{literal: value, count: 1}, nil
	}
	first, err := strconv.ParseInt(m[1], 10, 64)
	last, err2 := strconv.ParseInt(m[2], 10, 64)
	switch {
	case err != nil || err2 != nil:
		return valueRun{}, invalid("split.sweep", fmt.Sprintf("%q of parameter %q is not a range of whole numbers", value, name),
			`write it as in "1..20", or list the values`)
	case isZeroPadded(m[1]) || isZeroPadded(m[2]):
		return newRun(first, last, max(len(m[1]), len(m[2]))), nil
	}
	return newRun(first, last, 0), nil
}

// isZeroPadded reports whether a number has leading zeros: then all numbers of its range have the same length.
func isZeroPadded(n string) bool {
	n = strings.TrimLeft(n, "+-")
	return len(n) > 1 && n[0] == '0'
}

func newRun(first, last int64, width int) valueRun {
	r := valueRun{first: first, step: 1, width: width}
	distance := uint64(last) - uint64(first) // correct for all integers, because it wraps around
	if last < first {
		r.step, distance = -1, uint64(first)-uint64(last)
	}
	r.count = int(min(distance, sheaf.MaxPartitions)) + 1
	return r
}

// Len returns the number of combinations. Without parameters there is one.
func (s *Sweep) Len() int { return s.total }

// Each passes the combinations to yield, in order. yield must not keep the slice.
func (s *Sweep) Each(yield func(values []string) error) error {
	row := make([]string, len(s.params))
	return s.enumerate(0, row, yield)
}

// enumerate enumerates the parameters from number i on.
func (s *Sweep) enumerate(i int, row []string, yield func([]string) error) error {
	if i == len(s.params) {
		return yield(row)
	}
	for k := range s.params[i].runs {
		r := &s.params[i].runs[k]
		for n := range r.count {
			row[i] = r.at(n)
			if err := s.enumerate(i+1, row, yield); err != nil {
				return err
			}
		}
	}
	return nil
}
