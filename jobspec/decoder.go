package jobspec

import (
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// decoder reads a jobspec. It records the position of each value, because the rules of [Check] report only JSON paths.
type decoder struct {
	file    string
	dir     string
	home    string
	sources map[string][]byte // by file name
	schemas map[string]sheaf.ConfigSchema
	ctx     *hcl.EvalContext

	at      map[string]hcl.Range // JSON path to position; "" is the job's header
	spoiled map[string]bool      // paths with a reported mistake: the rules skip them
	secret  map[string]bool      // paths with values of sensitive variables
	broken  map[int]bool         // lines with a syntax error: no other mistakes are reported there

	respelled map[string]respelledSource // by file name: sources whose strings were prepared for evaluation
	numerals  []*numeral                 // of all sources

	parameters []string // references to the parameters of the job

	diags    Diagnostics
	warnings Warnings
}

// sensitive marks the values of sensitive variables during evaluation.
type sensitive struct{}

// report records a mistake at a range, and marks its field as spoiled.
func (d *decoder) report(rng hcl.Range, p *sheaf.Error) {
	if d.secret[p.Field] {
		p.Msg = p.Field + " is not accepted (its value is sensitive and not shown)"
	}
	d.spoiled[p.Field] = true
	if d.broken[rng.Start.Line] && rng.Filename == d.file {
		return
	}
	d.diags = append(d.diags, d.pointAt(rng, p))
}

func (d *decoder) pointAt(rng hcl.Range, p *sheaf.Error) Diagnostic {
	src, ok := d.sources[rng.Filename]
	if !ok {
		return Diagnostic{File: rng.Filename, Problem: p}
	}
	from, to := rng.Start.Byte, rng.End.Byte
	if r, ok := d.respelled[rng.Filename]; ok {
		src, from, to = r.written, r.offset(from), r.offset(to)
	}
	return pointAt(rng.Filename, src, from, to, p)
}

// parse parses HCL and prepares it so that evaluation preserves the spelling of strings and numbers.
func (d *decoder) parse(name string, src []byte) (*hclsyntax.Body, hcl.Diagnostics) {
	text, respelled := respellSource(name, src)
	d.sources[name], d.respelled[name] = text, respelled
	file, diags := hclsyntax.ParseConfig(text, name, hcl.InitialPos)
	body, ok := file.Body.(*hclsyntax.Body)
	if !ok || body == nil {
		return nil, diags
	}
	d.keepNumerals(body, text)
	return body, diags
}

// textOf returns the source text of a range.
func (d *decoder) textOf(rng hcl.Range) string {
	src := d.sources[rng.Filename]
	if rng.Start.Byte < 0 || rng.End.Byte > len(src) || rng.Start.Byte > rng.End.Byte {
		return ""
	}
	return spelled(string(src[rng.Start.Byte:rng.End.Byte]))
}

// locate returns the position of path, or of the closest value around it.
func (d *decoder) locate(path string) (rng hcl.Range, exact bool) {
	for p := path; ; p = parentOf(p) {
		if rng, ok := d.at[p]; ok {
			return rng, p == path
		}
		if p == "" {
			return hcl.Range{Filename: d.file, Start: hcl.InitialPos, End: hcl.InitialPos}, false
		}
	}
}

// parentOf returns path without its last key or index.
func parentOf(path string) string {
	return path[:max(0, strings.LastIndexAny(path, ".["))]
}

// isSpoiled reports whether a mistake was reported at path, or in a value around or within it.
func (d *decoder) isSpoiled(path string) bool {
	for p := path; p != ""; p = parentOf(p) {
		if d.spoiled[p] {
			return true
		}
	}
	for s := range d.spoiled {
		if rest, ok := strings.CutPrefix(s, path); ok && rest != "" && (rest[0] == '.' || rest[0] == '[') {
			return true
		}
	}
	return false
}

// written reports whether the jobspec sets path.
func (d *decoder) written(path string) bool {
	_, ok := d.at[path]
	return ok
}

// judge applies the rules to the job.
func (d *decoder) judge(job *sheaf.Job) {
	for _, p := range problems(job, d.schemas, d.dir != "") {
		if d.isSpoiled(p.Field) {
			continue
		}
		rng, exact := d.locate(p.Field)
		if len(d.broken) > 0 && (!exact || d.broken[rng.Start.Line]) {
			continue // a value that seems missing may be in the unreadable part
		}
		if d.secret[p.Field] {
			p.Msg = p.Field + " is not accepted (its value is sensitive and not shown)"
		}
		d.diags = append(d.diags, d.pointAt(rng, p))
	}
	slices.SortStableFunc(d.diags, byPlace)
	d.diags = slices.CompactFunc(d.diags, func(a, b Diagnostic) bool {
		return a.File == b.File && a.Line == b.Line && a.Column == b.Column && a.Problem.Msg == b.Problem.Msg
	})
}

// eval returns the value of an expression for path. The value is known and has no marks. If it cannot be evaluated,
// eval reports this and ok is false.
func (d *decoder) eval(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, ok = d.marked(path, e)
	if !ok {
		return cty.NilVal, false
	}
	v, _ = v.UnmarkDeep()
	return v, true
}

// evalText is like eval, for arguments that are text: it preserves the spelling of numbers.
func (d *decoder) evalText(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, ok = d.marked(path, e)
	if !ok {
		return cty.NilVal, false
	}
	v, _ = writtenText(v).UnmarkDeep()
	return v, true
}

// marked is like eval, but leaves the marks on the value. It records if path depends on a sensitive variable.
func (d *decoder) marked(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, diags := e.Value(d.ctx)
	if diags.HasErrors() {
		d.adopt(path, diags)
		return cty.NilVal, false
	}
	if v.HasMarkDeep(sensitive{}) {
		d.secret[path] = true
	}
	if !v.IsWhollyKnown() { // from an expression with a syntax error
		d.spoiled[path] = true
		return cty.NilVal, false
	}
	return v, true
}

// evaluate reads HCL that [measure] has accepted. The job is valid only if there are no diagnostics.
func evaluate(src Source, opts Options) (*sheaf.Job, Warnings, Diagnostics) {
	d := &decoder{
		file: src.Name, dir: src.Dir, home: src.Home, schemas: opts.Drivers,
		sources: map[string][]byte{}, respelled: map[string]respelledSource{},
		at: map[string]hcl.Range{}, spoiled: map[string]bool{}, secret: map[string]bool{},
	}
	body, diags := d.parse(src.Name, src.Data)
	d.adopt("", diags)
	clear(d.spoiled)
	d.broken = map[int]bool{}
	for _, x := range d.diags {
		d.broken[x.Line] = true
	}
	if body == nil {
		return nil, nil, d.diags.cut()
	}
	job := d.document(body, opts)
	for _, p := range zeros(job, d.written) {
		if rng, _ := d.locate(p.Field); !d.isSpoiled(p.Field) {
			d.report(rng, p)
		}
	}
	defaults(job, d.written)
	d.resolve(job)
	d.judge(job)
	d.warnSpellings(src)
	d.warnNumerals()
	d.warnSchedule(job)
	return job, d.warnings, d.diags.cut()
}
