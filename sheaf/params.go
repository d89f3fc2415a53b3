package sheaf

import (
	"maps"
	"slices"
)

// Params has the values of a run's parameters, by name. Structs hold a pointer to it, so that they stay comparable.
type Params map[string]string

// Params returns the values of the parameters of a run's job, or nil if it has none.
func (j *Job) Params() *Params {
	if len(j.Parameters) == 0 {
		return nil
	}
	values := Params{}
	for _, p := range j.Parameters {
		if p.Value != nil {
			values[p.Name] = *p.Value
		}
	}
	return &values
}

// InheritsFrom reports whether a parameter of the job takes its value from an input.
func (j *Job) InheritsFrom(input string) bool {
	return slices.ContainsFunc(j.Parameters, func(p JobParameter) bool { return p.From == input })
}

// Get returns the value of a parameter. p may be nil.
func (p *Params) Get(name string) (value string, ok bool) {
	if p != nil {
		value, ok = (*p)[name]
	}
	return value, ok
}

// String returns the values for display, sorted by name, as in `day=2026-12-01 shop="a b"`. p may be nil.
func (p *Params) String() string {
	if p == nil {
		return ""
	}
	var values NamedValues
	for _, name := range slices.Sorted(maps.Keys(*p)) {
		values = append(values, NamedValue{name, (*p)[name]})
	}
	return values.String()
}
