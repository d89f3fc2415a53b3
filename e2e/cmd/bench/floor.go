package main

import (
	"fmt"
	"io"
	"slices"
)

// A figure's target is its goal, which is only reported. Its floor is further away, so that noise does not reach it, and a regression
// does. Only floors decide the exit code.

// defaultSlack is how many times worse than its goal a figure may be. Rates on a virtual machine vary by a quarter from hour to hour.
const defaultSlack = 1.4

// slacks replace defaultSlack by key: where a goal is not reached yet, and where a figure is a count that no noise changes.
var slacks = map[string]float64{
	"local.single.output": 1.6,
	"local.copy":          2,
	"upload.large":        3.5, // on a CPU without instructions for SHA-256
	"push.large":          2,
	"joblib.parallels":    1.7,
	"joblib.batches":      1.7,
	"reuse.single":        1.7,
	"nfs.trips":           1.9,
	"rate.peak":           1,
	"tails":               1,

	"samples.200": 2.8,

	"everyday.version":              2.6,
	"everyday.validate":             2.4,
	"everyday.words.3":              2.4,
	"everyday.words.3.unchanged":    3.4,
	"everyday.words.300":            2.3,
	"everyday.words.300.unchanged":  2.7,
	"everyday.words.5000":           2,
	"everyday.words.5000.unchanged": 2.4,
	"everyday.wc":                   6.1,
	"everyday.wc.unchanged":         3.1,
	"everyday.cp.unchanged":         3.7,
	"everyday.broadcast":            8.2,
	"everyday.concat":               2.4,
	"everyday.publish":              2,
	"everyday.records":              2.2,
	"everyday.rows":                 2.5,
	"everyday.sweep":                2.9,
	"everyday.reduce":               2.1,
	"everyday.archive":              2.2,
	"everyday.three":                2.5,
	"everyday.three.unchanged":      3.5,
	"everyday.ssh":                  2.4,
	"everyday.resume":               4.2,
	"everyday.runc":                 3.4,
	"everyday.containerd":           5.3,
	"everyday.cluster":              2.6,
	"everyday.cluster.unchanged":    2.3,
	"everyday.form":                 2.7,
	"everyday.results":              5.9,
	"everyday.logs":                 6.5,
}

// floor returns the worst value that is no regression, or 0 for a figure without a goal.
func (f Figure) floor() float64 {
	slack, isListed := slacks[f.Key]
	if !isListed {
		slack = defaultSlack
	}
	if f.AtMost {
		return f.Target * slack
	}
	return f.Target / slack
}

// hasRegressed reports whether a figure is beyond its floor.
func (f Figure) hasRegressed() bool {
	f.Target = f.floor()
	return !f.Met()
}

// judge lists the goals that are missed, and reports whether all figures are within their floors.
func judge(w io.Writer, figures []Figure) bool {
	for _, f := range figures {
		if f.hasRegressed() {
			fmt.Fprintf(w, "REGRESSION: %s; the floor is %s\n", f, formatAmount(f.floor(), f.Unit))
		} else if !f.Met() {
			fmt.Fprintf(w, "goal missed: %s; the goal is %s\n", f, f.target())
		}
	}
	return !slices.ContainsFunc(figures, Figure.hasRegressed)
}
