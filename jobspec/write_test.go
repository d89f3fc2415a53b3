package jobspec

import (
	"encoding/json"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/sheaf"
)

// TestWriteProperty generates random jobs with every block that this version runs. Each must survive conversion to HCL
// and to JSON.
func TestWriteProperty(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		job := drawJob(r)
		Defaults(job)
		if err := Check(job, drivers); err != nil {
			r.Fatalf("generated job: got %v, want no error", err)
		}
		want, _ := json.Marshal(job)
		text := Write(job)
		formatted, err := Format("job.hcl", text)
		if err != nil || string(formatted) != string(text) {
			r.Fatalf("got %v or another layout, want the canonical layout\n%s", err, text)
		}
		got, _, err := Eval(Source{Name: "job.hcl", Data: text}, Options{Drivers: drivers})
		if err != nil {
			r.Fatalf("got %v, want no error\n%s", err, text)
		}
		if got, _ := json.Marshal(got); string(got) != string(want) {
			r.Fatalf("got\n%s\nwant\n%s\nfrom\n%s", got, want, text)
		}
	})
}

var (
	drawName = rapid.StringMatching(`[a-zA-Z0-9][a-zA-Z0-9._-]{0,8}`)
	// Include text that has a special meaning in HCL and templates.
	drawString = rapid.Map(rapid.SliceOf(rapid.OneOf(
		rapid.SampledFrom([]string{"$", "%", "{", "}", "${", "%{",
			"$${", `\`, `"`, "\n", "\t", "é", "e\u0301", "\u0308", "\u212b", "~", "EOT", "\x7f", "\u200b", "𝄞"}),
		rapid.StringN(0, 3, 12))), func(parts []string) string {
		s := ""
		for _, p := range parts {
			s += p
		}
		out := []rune{}
		for _, c := range s {
			if c != 0 {
				out = append(out, c)
			}
		}
		return string(out)
	})
)

// drawTemplate generates text and references in the form of [sheaf.Expand]. HCL cannot express a reference directly
// after a $, so none is generated.
func drawTemplate(r *rapid.T, label string) string {
	s := sheaf.EscapeTemplate(drawString.Draw(r, label))
	for range rapid.IntRange(0, 2).Draw(r, label+" references") {
		s += " ${" + rapid.SampledFrom(append([]string{"node.attr.a.b"}, sheaf.References...)).Draw(r, label) + "}"
		s += sheaf.EscapeTemplate(drawString.Draw(r, label))
	}
	return s
}

func drawJob(r *rapid.T) *sheaf.Job {
	allZero := func(label string, min, max int) int { return rapid.IntRange(min, max).Draw(r, label) }
	duration := func(label string, min, max time.Duration) sheaf.Duration {
		return sheaf.Duration(rapid.Int64Range(int64(min), int64(max)).Draw(r, label))
	}
	flag := func(label string) bool { return rapid.Bool().Draw(r, label) }
	j := &sheaf.Job{
		Name: drawName.Draw(r, "name"), Priority: allZero("priority", 1, 100),
		Task: sheaf.Task{
			Name: drawName.Draw(r, "task"), Driver: "mock",
			Config: map[string]any{
				"run_for": drawTemplate(r, "run_for"), "exit": rapid.Float64Range(-1e300, 1e300).Draw(r, "exit"), "fail": flag("fail"),
				"labels": map[string]any{drawString.Draw(r, "label"): drawTemplate(r, "label value")},
			},
			Network: rapid.SampledFrom([]string{"", "none", "host"}).Draw(r, "network"),
			Resources: sheaf.Resources{CPU: allZero("cpu", 0, 1000), Memory: sheaf.Size(rapid.Int64Range(4<<20, 1<<40).Draw(r, "memory")),
				Pids: allZero("pids", 0, 9)},
		},
	}
	j.Task.Files = drawFiles(r)
	if flag("env") {
		j.Task.Env = map[string]string{rapid.StringMatching(`[A-Z_.-]{1,5}`).Draw(r, "env key"): drawTemplate(r, "env")}
	}
	if flag("meta") {
		j.Meta = map[string]string{"k" + drawString.Draw(r, "meta key"): drawString.Draw(r, "meta")}
	}
	if flag("timeouts") {
		j.Timeout, j.Task.Timeout = duration("timeout", time.Millisecond, MaxTimeout),
			duration("task timeout", time.Millisecond, MaxTimeout)
		j.Task.KillTimeout, j.Task.KillSignal = duration("kill", time.Millisecond, MaxDelay), "SIGINT"
	}
	if flag("split") {
		j.Inputs = []sheaf.Input{{Name: "in", Source: sheaf.FileURL("/" + drawName.Draw(r, "source")), Mount: "/in"}}
		j.Split = &sheaf.Split{Glob: "/**/*.jpg", AllowEmpty: flag("empty")}
		switch allZero("kind", 0, 6) {
		case 0:
			j.Split.BatchSize = allZero("batch", 0, 100)
		case 1:
			j.Split.MaxBytes = sheaf.Size(rapid.Int64Range(1, 1<<50).Draw(r, "bytes"))
		case 2:
			j.Split.Partitions = allZero("partitions", 1, sheaf.MaxPartitions)
		case 3:
			j.Split.GroupBy, j.Split.GroupRest = `^/(\d+)\\`, rapid.SampledFrom([]string{"", "error", "keep", "drop"}).Draw(r, "rest")
		case 4:
			j.Split.Each = true
			j.Task.Config["run_for"] = "${item.path} ${item.key}"
		case 6:
			table := &sheaf.Rows{Columns: []string{"a", "b" + drawString.Draw(r, "column")}, Values: [][]string{}}
			for range allZero("rows", 1, 3) {
				table.Values = append(table.Values, []string{drawString.Draw(r, "value"), drawString.Draw(r, "value")})
			}
			j.Split = &sheaf.Split{Rows: table}
		case 5:
			j.Split = &sheaf.Split{}
			for i := range allZero("parameters", 1, 3) {
				p := sheaf.Parameter{Name: string(rune('a'+i)) + drawString.Draw(r, "parameter"),
					Values: []string{"1..3", drawString.Draw(r, "value")}}
				j.Split.Sweep = append(j.Split.Sweep, p)
				j.Task.Config["run_for"] = "x ${" + sheaf.RowReference(p.Name) + "}"
			}
		}
	} else {
		j.Count = allZero("count", 0, sheaf.MaxPartitions)
	}
	for i := range allZero("outputs", 0, 2) {
		out := sheaf.Output{Name: "o" + string(rune('a'+i)), Path: "/out/" + string(rune('a'+i)),
			Merge: rapid.SampledFrom([]string{"", "union", "concat", "none"}).Draw(r, "merge")}
		if out.Merge == "union" {
			out.OnConflict = rapid.SampledFrom([]string{"", "error", "rename", "last"}).Draw(r, "conflict")
		}
		j.Outputs = append(j.Outputs, out)
	}
	if flag("retry") {
		delay := duration("delay", 0, MaxDelay/2)
		j.Retry = sheaf.Retry{Attempts: allZero("attempts", 1, 100), Delay: delay, MaxDelay: delay + duration("more", 0, MaxDelay/2),
			OtherNode: flag("other")}
	}
	if flag("parameters") {
		drawStart(r, j)
	}
	j.Failure.Tolerate = drawThreshold(r, "tolerate")
	if flag("stop") {
		stop := drawThreshold(r, "stop")
		j.Failure.StopAfter = &stop
	}
	if flag("exit") {
		j.Failure.OnExit = []sheaf.ExitPolicy{{Codes: []int{allZero("code", 0, 255)}, Action: "fail_job"}}
	}
	return j
}

// drawStart adds references to values of a start.
func drawStart(r *rapid.T, j *sheaf.Job) {
	text := func(label string) string {
		return sheaf.EscapeStart(drawString.Draw(r, label)+"${param.x}") + " ${param.a} ${schedule.date}" +
			sheaf.EscapeStart(drawString.Draw(r, label))
	}
	fallback := sheaf.EscapeStart(drawString.Draw(r, "default")) + " ${schedule.time}"
	j.Parameters = []sheaf.JobParameter{{Name: "a", Default: &fallback, Description: "d" + drawString.Draw(r, "description")},
		{Name: "b-c"}}
	j.Templated = true
	for key, s := range j.Meta {
		j.Meta[key] = sheaf.EscapeStart(s)
	}
	switch rapid.IntRange(0, 3).Draw(r, "reference") {
	case 0:
		j.Meta = map[string]string{"k": text("meta")}
	case 1:
		j.Task.Env = map[string]string{"K": "${param.a} ${node.name}"}
	case 2:
		j.Task.Files = append(j.Task.Files, sheaf.JobFile{Path: "template", Data: []byte(text("file") + "\n\n"), Template: true})
	}
}

func drawThreshold(r *rapid.T, label string) sheaf.Threshold {
	if rapid.Bool().Draw(r, label+" is a share") {
		return sheaf.Threshold{Percent: float64(rapid.IntRange(1, 1000).Draw(r, label)) / 10}
	}
	return sheaf.Threshold{Count: rapid.IntRange(0, sheaf.MaxPartitions).Draw(r, label)}
}
