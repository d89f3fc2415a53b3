package chain

import (
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/sheaf-run/agent/server/standing/periodic"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// source is the slice of a job above that a slice reads.
type source struct {
	*state.Slice              // nil if there is none yet
	shared       sheaf.Params // the values that it must have
	isLookup     bool         // any result will do that is not from a later date
}

// exists reports whether the job above has the slice. It may not have a result yet.
func (s source) exists() bool { return s.Slice != nil }

// isMatch reports whether the slice exists, and no other one will do.
func (s source) isMatch() bool { return s.exists() && !s.isLookup }

// source returns the slice of up that a slice of n reads.
func (n *node) source(up *node, own *state.Slice) source {
	same := up.table.Find(own.Key)
	if same != nil && own.HasValues() && slices.Contains(n.leads, up) {
		return source{Slice: same, shared: own.Values}
	}
	s := source{shared: sheaf.Params{}}
	for name, value := range own.Values {
		switch {
		case !up.hasValue(name):
		case n.calendar(own, name).Awaits(up.calendar(own, name), value), same != nil && !sheaf.IsDate(value):
			s.shared[name] = value
		default:
			s.isLookup = true
		}
	}
	sharesNothing := len(s.shared) == 0
	sharesNoDate := own.IsDated() && n.dates.Date(s.shared) == "" // but perhaps a customer
	s.isLookup = s.isLookup || sharesNothing || sharesNoDate && up.isDated()
	if s.isLookup {
		s.Slice = up.newestResult(own.Date, s.shared)
	} else {
		s.Slice = up.find(s.shared)
	}
	return s
}

// calendar returns that of the first job which gives a value to a slice.
func (n *node) calendar(s *state.Slice, name string) periodic.Calendar {
	for _, up := range n.leads {
		if up.table.Find(s.Key) != nil && up.hasValue(name) {
			return up.calendar(s, name)
		}
	}
	if p := n.parameter(name); p == nil || p.From != "" {
		if up := n.leadWith(name); up != nil {
			return up.calendar(s, name)
		}
	}
	return periodic.NewCalendar(n.spec(), name)
}

func hasValues(s *state.Slice, values sheaf.Params) bool {
	for name, value := range values {
		if own, ok := s.Values[name]; !ok || own != value {
			return false
		}
	}
	return true
}

// find returns the slice with exactly these values, or else the newest that has them, or nil.
func (n *node) find(values sheaf.Params) *state.Slice {
	probe := state.NewSlice(values, n.dates)
	if s := n.table.Find(probe.Key); s != nil || slices.Equal(n.table.Names, []string{probe.Names}) {
		return s
	}
	for _, s := range slices.Backward(n.table.All) {
		if hasValues(s, values) {
			return s
		}
	}
	return nil
}

// newestResult returns the newest slice with a result and some values up to a date, or else the oldest, or nil. Both may be empty.
func (n *node) newestResult(date string, values sheaf.Params) *state.Slice {
	all := n.table.All
	isUsable := func(s *state.Slice) bool { return s.HasResult() && hasValues(s, values) }
	end := sort.Search(len(all), func(i int) bool { return all[i].Date > date && !strings.HasPrefix(all[i].Date, date) })
	for _, s := range slices.Backward(all[:end]) {
		if isUsable(s) {
			return s
		}
	}
	if i := slices.IndexFunc(all[end:], isUsable); i >= 0 {
		return all[end+i]
	}
	return nil
}

// isDated reports whether the job's newest slice has a date.
func (n *node) isDated() bool { return n.newestDate() != "" }

// newestDate ignores days that were skipped in advance.
func (n *node) newestDate() string {
	for _, s := range slices.Backward(n.table.All) {
		if s.HasRun() || !s.IsSkipped() {
			return s.Date
		}
	}
	return ""
}

// calendars returns those of the values that the job's slices will have, by their names. It does not depend on any run.
func (n *node) calendars() map[string]periodic.Calendar {
	all := map[string]periodic.Calendar{}
	for _, up := range slices.Backward(n.edges) {
		if n.standing.IsLedBy(up.name) {
			maps.Copy(all, up.calendars())
		}
	}
	if len(all) == 0 {
		for _, p := range n.spec().Parameters {
			all[p.Name] = periodic.NewCalendar(n.spec(), p.Name)
		}
	}
	return all
}

// ScheduledDates returns the dates within some days of a job's newest slice that a schedule gives to the job, its own or that of a job
// above. It returns nil if the job may have a slice for any day.
func (e Env) ScheduledDates(x *state.Standing, days int) []string {
	n := e.newGraph(x.Namespace).node(x.Name)
	newest := n.newest()
	for name, calendar := range n.calendars() {
		if value := newest.Values[name]; value == newest.Date && sheaf.IsDate(value) {
			return calendar.Dates(value, days)
		}
	}
	return nil
}

// Matches says for users which result each input of a job reads, by the input's name. It is empty unless the job has values and several
// such inputs.
func (e Env) Matches(x *state.Standing) map[string]string {
	g, matches := e.newGraph(x.Namespace), map[string]string{}
	n := g.node(x.Name)
	own, inputs := n.calendars(), g.inputs(n)
	if len(own) == 0 || len(inputs) < 2 {
		return nil
	}
	for _, in := range inputs {
		var shared []string
		condition := ""
		for name, calendar := range g.node(in.Job).calendars() {
			if _, ok := own[name]; ok {
				shared = append(shared, name)
				if !own[name].AwaitsAll(calendar) {
					condition = " if its schedule gives that date in time, and otherwise a lookup"
				}
			}
		}
		slices.Sort(shared)
		switch {
		case !in.Followed:
			matches[in.Name] = "its newest result"
		case len(shared) == 0:
			matches[in.Name] = "a lookup"
		default:
			matches[in.Name] = "matched by " + strings.Join(shared, " and ") + condition
		}
	}
	return matches
}
