package fixedpath

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestObstacleFindsWholePaths(t *testing.T) {
	for text, want := range map[string]bool{
		"/in": true, "wc /in/*": true, "find /in -type f": true, "--from=/in": true, `cat "/in"`: true, "/out /in": true,
		"/input /in": true,
		"/input":     false, "/data/in": false, "$DIR/in": false, "${X}/in": false, `"$X"/in`: false, "*/in": false, "/in-2": false,
		"~/in": false, "in": false, "é/in": false, "${SHEAF_INPUT_MY_IN:-/in}": false,
	} {
		for place, task := range map[string]sheaf.Task{
			"an argument": {Config: map[string]any{"args": []any{"-c", text}}},
			"a variable":  {Env: map[string]string{"FROM": text}},
			"a file":      {Files: []sheaf.JobFile{{Path: "t.sh", Data: []byte(text)}}},
		} {
			got := Obstacle(&sheaf.Job{Inputs: []sheaf.Input{{Name: "my-in", Source: "file:///data", Mount: "/in"}}, Task: task})
			if (got != "") != want || want && !strings.Contains(got, "$SHEAF_INPUT_MY_IN") {
				t.Errorf("%q in %s: got %q, want an obstacle = %t", text, place, got, want)
			}
		}
	}
}

func TestObstacle(t *testing.T) {
	task := sheaf.Task{Config: map[string]any{"command": "cat /data/x"}}
	for name, c := range map[string]struct {
		job  sheaf.Job
		want string
	}{
		"an output":              {sheaf.Job{Task: task, Outputs: []sheaf.Output{{Name: "sum", Path: "/data"}}}, "$SHEAF_OUTPUT_SUM"},
		"another source":         {sheaf.Job{Task: task, Inputs: []sheaf.Input{{Name: "d", Mount: "/data"}}}, "$SHEAF_INPUT_D"},
		"the path is the source": {sheaf.Job{Task: task, Inputs: []sheaf.Input{{Name: "d", Source: "file:///data/", Mount: "/data"}}}, ""},
		"the working directory":  {sheaf.Job{Task: task, Outputs: []sheaf.Output{{Name: "o", Path: sheaf.WorkingDir}}}, ""},
	} {
		if got := Obstacle(&c.job); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
