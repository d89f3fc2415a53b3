package standing

import (
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// A backfill repeats a finished step whose source was repaired. So the start of a job whose sources depend on its parameters or its time
// records the digests of its sources, and the backfill compares them.

// outsideInputs returns the inputs of a job that may change: neither results nor uploads.
func outsideInputs(job *sheaf.Job) (inputs []sheaf.Input) {
	for _, in := range job.Inputs {
		_, _, isResult := sheaf.CutResult(in.Source)
		if _, _, isUpload := sheaf.CutUpload(in.Source); !isResult && !isUpload {
			inputs = append(inputs, in)
		}
	}
	return inputs
}

// isFilled reports whether the source of a run's input differs from that of the job as submitted, by more than the region, which all slices
// share.
func isFilled(spec *sheaf.Job, in sheaf.Input) bool {
	return !slices.ContainsFunc(spec.Inputs, func(own sheaf.Input) bool {
		return own.Name == in.Name && (own.Source == in.Source || !sheaf.VariesByStart(own.Source))
	})
}

// sourceDigests returns the digests of the sources of a job without a trigger, if a backfill may need them.
func (p *Poller) sourceDigests(ctx context.Context, x *state.Standing, run *sheaf.Job) surveyResult {
	inputs := outsideInputs(run)
	if len(inputs) == 0 || run.Retry.Attempts == 1 || len(p.Snapshot().Followers(x.Namespace, x.Name)) == 0 {
		return surveyResult{}
	}
	spec := x.Job()
	if !slices.ContainsFunc(inputs, func(in sheaf.Input) bool { return isFilled(spec, in) }) {
		return surveyResult{}
	}
	ctx, cancel := context.WithTimeout(ctx, digestTimeout)
	defer cancel()
	return p.surveyInputs(ctx, run, "", inputs...)
}

// HasRepairedSource reports whether a slice would now read other files than its last run, and only in sources that name the slice. Any
// other source that has changed may have the data of a later day. One that has no files left was most likely cleaned up. It is false if
// any of this is not known.
func (p *Poller) HasRepairedSource(ctx context.Context, x *state.Standing, s *state.Slice) bool {
	if len(s.Last.Data) == 0 || len(s.Values) == 0 {
		return false
	}
	run, _, err := p.Prepare(x, Start{Time: p.skew.Now(ctx), ByRequest: true, Slice: s.Values})
	if err != nil {
		return false
	}
	spec, inputs, marker := x.Job(), outsideInputs(run), ""
	if spec.Trigger != nil {
		marker = spec.Trigger.When // the recorded digests are those of the marker
	}
	result := p.surveyInputs(ctx, run, marker, inputs...)
	changed := state.ChangedInputs(s.Last.Data, result.digests)
	for _, in := range inputs {
		if !slices.ContainsFunc(s.Last.Data, func(d state.InputDigest) bool { return d.Input == in.Name }) {
			return false
		}
		if slices.Contains(changed, in.Name) && (!isFilled(spec, in) || !namesSlice(in.Source, s) || !p.hasFiles(ctx, run, in)) {
			return false
		}
	}
	return len(changed) > 0 && result.notReady == ""
}

// hasFiles reports whether an input of a run is known to have a file. Its digest does not show that.
func (p *Poller) hasFiles(ctx context.Context, run *sheaf.Job, in sheaf.Input) bool {
	all := *run
	in.Broadcast = false
	all.Inputs, all.Split = []sheaf.Input{in}, &sheaf.Split{Glob: "/**"}
	result := p.surveyInputs(ctx, &all, "", in)
	return len(result.digests) > 0 && result.notReady == ""
}

// surveyInputs returns the digests of some inputs of a run, or none after an error. marker may be "".
func (p *Poller) surveyInputs(ctx context.Context, run *sheaf.Job, marker string, inputs ...sheaf.Input) surveyResult {
	if len(inputs) == 0 {
		return surveyResult{}
	}
	settings := &sheaf.Trigger{When: marker}
	for _, in := range inputs {
		settings.OnChange = append(settings.OnChange, in.Name)
	}
	result, err := p.survey(ctx, settings, run, &polledJob{})
	if err != nil {
		p.Logger.Debug("cannot list the sources of a slice", "namespace", run.Namespace, "job", run.Name, "error", err)
	}
	return result
}

// namesSlice reports whether a source belongs to one slice: it has the slice's date, also as in 2026/12/01, or without a date all its
// values.
func namesSlice(source string, s *state.Slice) bool {
	if s.Date != "" {
		return strings.Contains(digits(source), digits(s.Date[:min(len(s.Date), len(time.DateOnly))]))
	}
	for _, value := range s.Values {
		if !strings.Contains(source, value) {
			return false
		}
	}
	return true
}

func digits(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsDigit(r) }), "")
}
