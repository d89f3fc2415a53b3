package scheduler_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// TestUnsuitableDriver: a node gets no task that its driver would run wrongly, or with access to the agent's files.
func TestUnsuitableDriver(t *testing.T) {
	const mounts, isolation = "driver.exec.mounts", sheaf.ExecIsolationAttribute
	for _, c := range []struct {
		name, attribute, value, mount, arg string
		isAdministrator                    bool
		want                               string // the reason; "" if the task is placed
	}{
		{"fixed path without mounts", mounts, "none", "/in", "cat /in/*.txt", false, "write $SHEAF_INPUT_IN"},
		{"fixed path with mounts", mounts, "private", "/in", "cat /in/*.txt", false, ""},
		{"variable", mounts, "none", "/in", "cat $SHEAF_INPUT_IN/*.txt", false, ""},
		{"path of the source", mounts, "none", "/data", "cat /data/*.txt", false, ""},
		{"other path", mounts, "none", "/in", "cat /index /usr/in", false, ""},
		{"user without isolation", isolation, sheaf.OnlyAdministrators, "/in", "true", false, "hide_files = false"},
		{"administrator without isolation", isolation, sheaf.OnlyAdministrators, "/in", "true", true, ""},
		{"user with isolation", isolation, "landlock", "/in", "true", false, ""},
	} {
		n := node("a", func(n *scheduler.Node) {
			n.Drivers = []sheaf.NodeDriver{{Name: "exec", Healthy: true, Attributes: map[string]string{c.attribute: c.value}}}
			n.Attributes, n.LogLevel = map[string]string{level.Attribute: strconv.Itoa(level.Newest)}, level.Newest
		})
		j := job(reads("file:///data"), func(j *sheaf.Job) {
			j.Administrator, j.Inputs[0].Mount = c.isAdministrator, c.mount
			j.Task.Driver, j.Task.Config = "exec", map[string]any{"command": "sh", "args": []any{"-c", c.arg}}
		})
		plan := scheduler.Schedule(scheduler.Request{Job: j, Ready: upTo(1), Nodes: []scheduler.Node{n}})
		switch r := plan.Explanation.Reasons; {
		case c.want == "" && len(plan.Placements) != 1:
			t.Errorf("%s: got %+v, want a placement", c.name, plan)
		case c.want != "" && (len(plan.Placements) > 0 || len(r) != 1 || r[0].Code != scheduler.Unsuitable ||
			!strings.Contains(r[0].Text, c.want)):
			t.Errorf("%s: got %+v, want only a reason with %q", c.name, plan, c.want)
		}
	}
}
