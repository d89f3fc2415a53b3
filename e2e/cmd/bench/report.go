package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"
)

// Figure is one measured value.
type Figure struct {
	// Key names the promise that the figure belongs to, such as "latency" or "start.memory"; "" for none.
	Key    string  `json:"key,omitempty"`
	Name   string  `json:"what"`
	Value  float64 `json:"value"`
	Unit   string  `json:"unit"`
	Target float64 `json:"target,omitempty"` // in the same unit; 0 for informational figures
	AtMost bool    `json:"at_most"`          // Target is an upper bound; otherwise a lower one

	Limit     float64 `json:"limit,omitempty"` // the best that the parts below can do, in the same unit; 0 for none
	LimitName string  `json:"limit_what,omitempty"`
	Detail    string  `json:"detail,omitempty"`

	// Series names the plot line that the figure belongs to; Size is its position: the number of partitions.
	Series string `json:"series,omitempty"`
	Size   int    `json:"size,omitempty"`

	// Date and CPU say when and where it was measured. A file has the figures of several runs.
	Date string `json:"date"`
	CPU  string `json:"cpu"`
}

// Met reports whether the target is reached. A figure without a target always is.
func (f Figure) Met() bool {
	if f.Target == 0 {
		return true
	}
	if f.AtMost {
		return f.Value <= f.Target
	}
	return f.Value >= f.Target
}

// ratio returns the value relative to the limit: 1 means that it reaches the limit.
func (f Figure) ratio() float64 {
	if f.Limit == 0 || f.Value == 0 {
		return 0
	}
	if f.AtMost {
		return f.Limit / f.Value
	}
	return f.Value / f.Limit
}

func (f Figure) target() string {
	switch {
	case f.Target == 0:
		return ""
	case f.AtMost:
		return "≤ " + formatAmount(f.Target, f.Unit)
	default:
		return "≥ " + formatAmount(f.Target, f.Unit)
	}
}

func (f Figure) verdict() string {
	switch {
	case f.Target == 0:
		return ""
	case f.Met():
		return "met"
	case f.hasRegressed():
		return "REGRESSED"
	default:
		return "missed"
	}
}

func (f Figure) String() string {
	s := f.Name + ": " + formatAmount(f.Value, f.Unit)
	if f.Detail != "" {
		s += " (" + f.Detail + ")"
	}
	return s
}

// formatAmount formats a number with meaningful precision.
func formatAmount(v float64, unit string) string {
	digits := 0
	switch {
	case unit == "x", unit == "s" && v < 1: // a factor is usually near 1
		digits = 3
	case v < 100 && v > -100:
		digits = 1
	}
	s := strconv.FormatFloat(v, 'f', digits, 64)
	if digits == 0 {
		s = groupThousands(s)
	}
	return s + " " + unit
}

func groupThousands(s string) string {
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func writeTable(w io.Writer, figures []Figure) {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "\nKEY\tWHAT\tMEASURED\tTARGET\t\tLIMIT\tSHARE\tTHE LIMIT IS")
	for _, f := range figures {
		limit, share := "", ""
		if f.Limit != 0 {
			limit = formatAmount(f.Limit, f.Unit)
		}
		if r := f.ratio(); r != 0 {
			share = strconv.FormatFloat(r, 'f', 2, 64)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", f.Key, f.Name, formatAmount(f.Value, f.Unit), f.target(), f.verdict(), limit,
			share,
			f.LimitName)
	}
	_ = t.Flush()
	fmt.Fprintln(w)
}

// Results is the content of a results file. Date and Machine are those of its last run.
type Results struct {
	Date    time.Time `json:"date"`
	Machine Machine   `json:"machine"`
	Scale   float64   `json:"scale"`
	Figures []Figure  `json:"figures"`
	// Promises are the figures that have a key, by key.
	Promises map[string]Promise `json:"promises"`
}

// Promise summarizes a figure with a target.
type Promise struct {
	Value  float64 `json:"value"`
	Unit   string  `json:"unit"`
	Target float64 `json:"target"`
	Limit  float64 `json:"limit,omitempty"` // of the parts below or of the comparison; 0 for none
	Ratio  float64 `json:"ratio,omitempty"` // relative to the limit; higher is better
	Met    bool    `json:"met"`
}

// promises returns the figures that have a key. If several have the same key, each must meet its target: the first that
// does not counts.
func promises(figures []Figure) map[string]Promise {
	m := map[string]Promise{}
	for _, f := range figures {
		if before, ok := m[f.Key]; f.Key == "" || ok && !before.Met {
			continue
		}
		m[f.Key] = Promise{Value: f.Value, Unit: f.Unit, Target: f.Target, Limit: f.Limit, Ratio: f.ratio(), Met: f.Met()}
	}
	return m
}

// write writes the figures to a file and keeps the file's figures of other parts, which it also adds to r. So `make
// bench` and `make bench-scale` share a file.
func (r *Results) write(path string) error {
	before := Results{}
	if b, err := os.ReadFile(path); err == nil && json.Unmarshal(b, &before) == nil && before.Scale == r.Scale {
		r.Figures = append(slices.DeleteFunc(before.Figures, func(old Figure) bool {
			return slices.ContainsFunc(r.Figures, func(f Figure) bool { return f.Name == old.Name })
		}), r.Figures...)
		r.Promises = promises(r.Figures)
	}
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return fmt.Errorf("encode the figures: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("write the figures: %w", err)
	}
	if err := os.WriteFile(path, append(b, '\n'), 0o644); err != nil {
		return fmt.Errorf("write the figures: %w", err)
	}
	return nil
}
