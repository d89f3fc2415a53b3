package command

import (
	"fmt"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// startsOn says which changes of data start a job, or returns "".
func startsOn(x sheaf.Standing) string {
	if len(x.OnChange) == 0 {
		return ""
	}
	if x.When != "" {
		return "when " + printable(x.When) + " is written in " + strings.Join(x.OnChange, ", ")
	}
	return "on change of " + strings.Join(x.OnChange, ", ")
}

// scheduleOf says when a standing job starts: on schedule, when data change, or both.
func scheduleOf(x sheaf.Standing) string {
	var parts []string
	if x.Cron != "" {
		parts = append(parts, x.Cron)
	}
	if on := startsOn(x); on != "" {
		parts = append(parts, on)
	}
	return strings.Join(parts, "; ")
}

// watchText describes the leader's latest look at the data of a job.
func watchText(x sheaf.Standing, now time.Time) string {
	w := x.Watch
	switch {
	case w == nil || x.Paused:
		return ""
	case w.Looked == nil:
		return "data: not looked at yet"
	}
	text := fmt.Sprintf("data: looked at %s, ", w.Looked.Local().Format(time.DateTime))
	switch {
	case w.Problem != "":
		text += printable(w.Problem)
	case w.Changed != nil && x.Run != nil && !x.Run.Status.Terminal():
		text += fmt.Sprintf("changed at %s; the next run waits for %s", w.Changed.Local().Format(time.TimeOnly), x.Run.ID)
	case w.Changed != nil:
		text += fmt.Sprintf("changed at %s; the run starts when they settle", w.Changed.Local().Format(time.TimeOnly))
	default:
		text += "no change since the latest start"
	}
	if w.Next != nil && w.Next.After(now) {
		text += fmt.Sprintf("; next look at %s", w.Next.Local().Format(time.TimeOnly))
	}
	return text
}

// startedText says why a standing job started its latest run.
func startedText(by *sheaf.StartedBy) string {
	switch {
	case by == nil:
		return ""
	case len(by.Changed) > 0:
		return ", started by a change of " + strings.Join(by.Changed, ", ")
	case by.DueMs > 0:
		return ", scheduled for " + time.UnixMilli(by.DueMs).Local().Format("2006-01-02 15:04")
	}
	return ", started by request"
}
