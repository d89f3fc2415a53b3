package fsm_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// writeStanding returns the command of a line "standing …".
func (s *script) writeStanding(arg func(int) string) *fsm.Command {
	if arg(1) == "watch" { // a trigger without a schedule
		return &fsm.Command{Body: &fsm.Command_WriteStanding{WriteStanding: &fsm.WriteStanding{
			Namespace: sheaf.DefaultNamespace, Name: arg(2), JobJson: s.watchingJob(arg(2), arg(3)),
		}}}
	}
	c := &fsm.WriteStanding{
		What:      fsm.WriteStanding_What(fsm.WriteStanding_What_value["WHAT_"+strings.ToUpper(arg(1))]),
		Namespace: sheaf.DefaultNamespace, Name: arg(2), NextMs: s.number(arg(3)),
	}
	if c.What == fsm.WriteStanding_WHAT_PUT {
		c.JobJson = s.periodicJob(arg(2), &sheaf.Periodic{Cron: "@daily", Overlap: arg(4)}, arg(5))
	}
	return &fsm.Command{Body: &fsm.Command_WriteStanding{WriteStanding: c}}
}

// startStanding returns the command of a line "start …".
func (s *script) startStanding(f []string) *fsm.Command {
	c := &fsm.StartStanding{Namespace: sheaf.DefaultNamespace, Name: f[1]}
	if x := s.snap().Standing(c.Namespace, c.Name); x != nil {
		c.Version = x.Version
	}
	if f[2] != "-" {
		c.Run, c.JobJson = f[2], s.periodicJob(f[1], nil, "")
	}
	for _, set := range f[3:] {
		name, value, _ := strings.Cut(set, "=")
		switch name {
		case "due":
			c.DueMs = s.number(value)
		case "next":
			c.NextMs = s.number(value)
		case "late":
			c.LateMs = s.number(value)
		case "skip":
			c.Skip = value
		case "data", "changed": // data=photos:1,maps:2
			c.Changed = name == "changed"
			for _, one := range strings.Split(value, ",") {
				input, digest, _ := strings.Cut(one, ":")
				c.Data = append(c.Data, &fsm.InputDigest{Input: input, Digest: []byte(digest)})
			}
		case "missed":
			for day := range strings.SplitSeq(value, ",") {
				c.Missed = append(c.Missed, &fsm.MissedSlice{Slice: fsm.NewSliceRecord(sheaf.Params{"day": day}, nil), DueMs: c.DueMs})
			}
		case "day": // a parameter that the start sets
			c.JobJson = s.startedJob(f[1], value)
		default:
			s.t.Fatalf("unknown option of start: %s", name)
		}
	}
	return &fsm.Command{Body: &fsm.Command_StartStanding{StartStanding: c}}
}

// startedJob returns the job of a run whose start set the parameter "day".
func (s *script) startedJob(name, day string) []byte {
	job := new(sheaf.Job)
	err := json.Unmarshal(s.periodicJob(name, nil, ""), job)
	if err == nil {
		job.Parameters = []sheaf.JobParameter{{Name: "day", Value: &day, SetBy: sheaf.SetByStart}}
	}
	b, marshalErr := json.Marshal(job)
	if err = errors.Join(err, marshalErr); err != nil {
		s.t.Fatal(err)
	}
	return b
}

// periodicJob returns a job that notifies of the events on, separated by commas.
func (s *script) periodicJob(name string, p *sheaf.Periodic, events string) []byte {
	job := sheaf.Job{Name: name, Namespace: sheaf.DefaultNamespace, Count: 1, Retry: sheaf.Retry{Attempts: 1},
		Task: sheaf.Task{Driver: "mock"}, Periodic: p}
	if events != "" {
		job.Notify = []sheaf.Notify{{URLSecret: "hook", On: strings.Split(events, ",")}}
	}
	b, err := json.Marshal(job)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

// watchingJob returns a job whose trigger watches one input for each job in of, or a directory if there is none.
func (s *script) watchingJob(name, jobs string) []byte {
	job := sheaf.Job{Name: name, Namespace: sheaf.DefaultNamespace, Count: 1, Retry: sheaf.Retry{Attempts: 1},
		Task: sheaf.Task{Driver: "mock"}, Trigger: &sheaf.Trigger{}}
	for _, before := range strings.Split(jobs, ",") {
		in := sheaf.Input{Name: "of-" + before, Source: sheaf.ResultURL(before, "out"), Mount: "/" + before}
		if before == "" {
			in = sheaf.Input{Name: "photos", Source: "file:///photos", Mount: "/photos"}
		}
		job.Inputs, job.Trigger.OnChange = append(job.Inputs, in), append(job.Trigger.OnChange, in.Name)
	}
	b, err := json.Marshal(job)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

func (s *script) number(value string) int64 {
	if value == "" {
		return 0
	}
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil {
		s.t.Fatal(err)
	}
	return n
}

// schedules lists the standing jobs with their skipped starts.
func (s *script) schedules() string {
	var b strings.Builder
	for x := range s.snap().AllStanding() {
		fmt.Fprintf(&b, "%s next=%d paused=%v run=%s\n", x.Name, x.NextMs, x.Paused, x.Run)
		for _, k := range x.Skipped {
			fmt.Fprintf(&b, "  skipped %d: %s\n", k.DueMs, k.Reason)
		}
		for _, d := range x.Data {
			fmt.Fprintf(&b, "  started on %s:%s\n", d.Input, d.Digest)
		}
		if r := s.snap().Run(x.Run); r != nil && r.Standing != nil && len(r.Standing.Changed) > 0 {
			fmt.Fprintf(&b, "  because of %v\n", r.Standing.Changed)
		}
	}
	return b.String()
}
