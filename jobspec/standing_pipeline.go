package jobspec

import (
	"fmt"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// standingField returns the setting that makes a job a standing one.
func standingField(job *sheaf.Job) string {
	switch {
	case job.Periodic != nil:
		return "periodic"
	case job.Trigger != nil:
		return "trigger"
	}
	return "on_request"
}

// addTriggers makes the other jobs of a file with a standing job follow the results that they read.
func (s *jobSorter) addTriggers() {
	for _, job := range s.sorted {
		if job.Stands() {
			continue
		}
		b, trigger := s.byName[job.Name], &sheaf.Trigger{Poll: defaultPoll}
		for _, in := range job.Inputs {
			if _, _, isResult := sheaf.CutResult(in.Source); isResult {
				trigger.OnChange = append(trigger.OnChange, in.Name)
			}
		}
		if len(trigger.OnChange) == 0 {
			s.fail(b, "name", sheaf.Invalid.Errorf("the file has standing jobs, and nothing would start job %s", quoted(job.Name)).
				WithHint("add a periodic or trigger block to it, on_request = true, or an input with the result of another job"))
			continue
		}
		job.Trigger, s.positions = trigger, b.positions
		s.validate(job)
	}
}

// checkInherited checks that the jobs of the file have the parameters that a job takes from them.
func (s *jobSorter) checkInherited(b jobBlock) {
	for i, p := range b.Parameters {
		for _, in := range b.Inputs {
			name, _, _ := sheaf.CutResult(in.Source)
			producer, inFile := s.byName[name]
			if in.Name != p.From || !inFile || p.Default != nil {
				continue
			}
			if !slices.ContainsFunc(producer.Parameters, func(other sheaf.JobParameter) bool { return other.Name == p.Name }) {
				field := fmt.Sprintf("parameters[%d].from", i)
				s.fail(b, field, sheaf.Invalid.Errorf("job %s has no parameter %s", quoted(name), quoted(p.Name)).
					WithHintf("add parameter %s { … } to it", quoted(p.Name)))
			}
		}
	}
}
