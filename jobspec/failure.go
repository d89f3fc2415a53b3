package jobspec

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// failure reads the failure block.
func (b *block) failure(f *sheaf.Failure) {
	b.thresholdArg("tolerate", &f.Tolerate)
	var stop sheaf.Threshold
	if b.thresholdArg("stop_after", &stop) {
		f.StopAfter = &stop
	}
	b.eachBlock("on_exit", "on_exit", 0, func(in *block) {
		var p sheaf.ExitPolicy
		in.intListArg("codes", &p.Codes)
		in.stringArg("action", &p.Action)
		in.reportUnknown()
		f.OnExit = append(f.OnExit, p)
	})
	b.boolArg("keep_output", &f.KeepOutput)
	b.reportUnknown()
}

func (c *checker) failure(f *sheaf.Failure) {
	c.threshold("failure.tolerate", "tolerate", f.Tolerate)
	if f.StopAfter != nil {
		c.threshold("failure.stop_after", "stop_after", *f.StopAfter)
	}
	seen := map[int]bool{}
	for i, p := range f.OnExit {
		path := fmt.Sprintf("failure.on_exit[%d]", i)
		if len(p.Codes) == 0 {
			c.fail(path+".codes", "codes is missing or empty", intRangeFor(path+".codes").String(), "write codes = [1, 2]")
		}
		for k, code := range p.Codes {
			field := fmt.Sprintf("%s.codes[%d]", path, k)
			c.intValue(field, "an exit code", code)
			if seen[code] {
				c.fail(field, fmt.Sprintf("exit code %d is listed twice", code), "", "list it in one on_exit block only")
			}
			seen[code] = true
		}
		c.oneOf(path+".action", "action", p.Action, sheaf.ActionRetry, sheaf.ActionFailPartition, sheaf.ActionFailJob, sheaf.ActionIgnore)
	}
}

func (c *checker) threshold(path, name string, t sheaf.Threshold) {
	if t.Count < 0 || t.Count > sheaf.MaxPartitions || t.Percent < 0 || t.Percent > 100 {
		c.fail(path, fmt.Sprintf("%s is %s", name, t), fmt.Sprintf("0 to %s, or 0%% to 100%%", humanize.Comma(sheaf.MaxPartitions)),
			`write a whole number of partitions, or a share such as "1%"`)
	}
}

func (w *writer) failure(f sheaf.Failure) {
	w.open("failure", "")
	w.thresholdArg("tolerate", f.Tolerate, false)
	if f.StopAfter != nil {
		w.thresholdArg("stop_after", *f.StopAfter, true)
	}
	for _, p := range f.OnExit {
		w.open("on_exit", "")
		w.intListArg("codes", p.Codes)
		w.stringArg("action", p.Action, "")
		w.close()
	}
	w.boolArg("keep_output", f.KeepOutput, false)
	w.close()
}
