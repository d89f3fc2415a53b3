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
	workDir        string
	givenVariables map[string]bool // those that a flag or the environment has set

	file    string
	dir     string
	home    string
	sources map[string][]byte // by file name
	schemas map[string]sheaf.ConfigSchema
	ctx     *hcl.EvalContext

	forImage bool // see Options.ForImage
	isStored bool // see Options.IsStored
	hasFiles bool // the caller reads the files and the table that the job names

	positions        map[string]hcl.Range // JSON path to position; "" is the job's header
	failedPaths      map[string]bool      // paths with a reported error: the rules skip them
	sensitivePaths   map[string]bool      // paths with values of sensitive variables
	syntaxErrorLines map[int]bool         // lines with a syntax error: no other errors are reported there

	encodedSources map[string]encodedSource // by file name: sources whose non-NFC strings were encoded for evaluation
	numberLiterals []*numberLiteral         // of all sources

	parameters []string // references to the parameters of the job

	diags    Diagnostics
	warnings Warnings
}

// sensitiveMark marks the values of sensitive variables during evaluation.
type sensitiveMark struct{}

// codeMark marks a value from outside the jobspec that a shell would not take for text. It is the name of the variable.
type codeMark string

// report records an error at a range, and marks its field as failed.
func (d *decoder) report(rng hcl.Range, p *sheaf.Error) {
	if d.sensitivePaths[p.Field] {
		p.Msg = p.Field + " is not accepted (its value is sensitive and not shown)"
	}
	d.failedPaths[p.Field] = true
	if d.syntaxErrorLines[rng.Start.Line] && rng.Filename == d.file {
		return
	}
	d.diags = append(d.diags, d.diagnosticAt(rng, p))
}

func (d *decoder) diagnosticAt(rng hcl.Range, p *sheaf.Error) Diagnostic {
	src, ok := d.sources[rng.Filename]
	if !ok {
		return Diagnostic{File: rng.Filename, Problem: p}
	}
	from, dst := rng.Start.Byte, rng.End.Byte
	if r, ok := d.encodedSources[rng.Filename]; ok {
		src, from, dst = r.original, r.offset(from), r.offset(dst)
	}
	return diagnosticAt(rng.Filename, src, from, dst, p)
}

// parse parses HCL and prepares it so that evaluation preserves the spelling of strings and numbers.
func (d *decoder) parse(name string, src []byte) (*hclsyntax.Body, hcl.Diagnostics) {
	text, encoded := encodeSource(name, src)
	d.sources[name], d.encodedSources[name] = text, encoded
	file, diags := hclsyntax.ParseConfig(text, name, hcl.InitialPos)
	if expansion := findShellExpansion(text, name, diags); expansion != nil {
		return nil, hcl.Diagnostics{expansion}
	}
	body, ok := file.Body.(*hclsyntax.Body)
	if !ok || body == nil {
		return nil, diags
	}
	d.preserveNumberLiterals(body, text)
	return body, diags
}

// sourceText returns the source text of a range.
func (d *decoder) sourceText(rng hcl.Range) string {
	src := d.sources[rng.Filename]
	if rng.Start.Byte < 0 || rng.End.Byte > len(src) || rng.Start.Byte > rng.End.Byte {
		return ""
	}
	return decodeNonNFC(string(src[rng.Start.Byte:rng.End.Byte]))
}

// locate returns the position of path, or of the closest value around it.
func (d *decoder) locate(path string) (rng hcl.Range, exact bool) {
	for p := path; ; p = parentPath(p) {
		if rng, ok := d.positions[p]; ok {
			return rng, p == path
		}
		if p == "" {
			return hcl.Range{Filename: d.file, Start: hcl.InitialPos, End: hcl.InitialPos}, false
		}
	}
}

// parentPath returns path without its last key or index.
func parentPath(path string) string {
	return path[:max(0, strings.LastIndexAny(path, ".["))]
}

// hasError reports whether an error was reported at path, or in a value around or within it.
func (d *decoder) hasError(path string) bool {
	for p := path; p != ""; p = parentPath(p) {
		if d.failedPaths[p] {
			return true
		}
	}
	for s := range d.failedPaths {
		if rest, ok := strings.CutPrefix(s, path); ok && rest != "" && (rest[0] == '.' || rest[0] == '[') {
			return true
		}
	}
	return false
}

// isSet reports whether the jobspec sets path.
func (d *decoder) isSet(path string) bool {
	_, ok := d.positions[path]
	return ok
}

// validate applies the rules to the job.
func (d *decoder) validate(job *sheaf.Job) {
	for _, p := range validate(job, d.schemas, d.hasFiles) {
		if d.hasError(p.Field) {
			continue
		}
		rng, exact := d.locate(p.Field)
		if len(d.syntaxErrorLines) > 0 && (!exact || d.syntaxErrorLines[rng.Start.Line]) {
			continue // a value that seems missing may be in the unreadable part
		}
		if d.sensitivePaths[p.Field] {
			p.Msg = p.Field + " is not accepted (its value is sensitive and not shown)"
		}
		d.diags = append(d.diags, d.diagnosticAt(rng, p))
	}
	slices.SortStableFunc(d.diags, comparePositions)
	d.diags = slices.CompactFunc(d.diags, func(a, b Diagnostic) bool {
		return a.File == b.File && a.Line == b.Line && a.Column == b.Column && a.Problem.Msg == b.Problem.Msg
	})
}

// eval returns the value of an expression for path. The value is known and has no marks. If it cannot be evaluated,
// eval reports this and ok is false.
func (d *decoder) eval(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, ok = d.evalMarked(path, e)
	if !ok {
		return cty.NilVal, false
	}
	v, _ = v.UnmarkDeep()
	return v, true
}

// evalString is like eval, for string arguments: it preserves the spelling of numbers.
func (d *decoder) evalString(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, ok = d.evalMarked(path, e)
	if !ok {
		return cty.NilVal, false
	}
	v, _ = literalsToStrings(v).UnmarkDeep()
	return v, true
}

// evalMarked is like eval, but leaves the marks on the value. It records if path depends on a sensitive variable.
func (d *decoder) evalMarked(path string, e hclsyntax.Expression) (v cty.Value, ok bool) {
	v, diags := e.Value(d.ctx)
	if diags.HasErrors() {
		d.reportHCL(path, diags)
		return cty.NilVal, false
	}
	if v.HasMarkDeep(sensitiveMark{}) {
		d.sensitivePaths[path] = true
	}
	if strings.HasSuffix("."+path, ".shell") {
		for name := range cty.ValueMarksOfTypeDeep[codeMark](v) {
			d.report(e.Range(), sheaf.Invalid.Errorf("the value of variable %s would become code in shell", quoted(string(name))).
				WithField(path).WithHintf(`pass it as text: add env = { %[1]s = var.%[2]s }, and write "$%[1]s" in shell`,
				sheaf.VariableName(string(name)), name))
			return cty.NilVal, false
		}
	}
	if !v.IsWhollyKnown() { // from an expression with a syntax error
		d.failedPaths[path] = true
		return cty.NilVal, false
	}
	return v, true
}

// evaluate reads HCL that [checkComplexity] has accepted. Its jobs, at most limit, are valid only if there are no diagnostics.
func evaluate(src Source, opts Options, limit int) ([]*sheaf.Job, Warnings, Diagnostics) {
	d := &decoder{
		file: src.Name, dir: src.Dir, home: src.Home, workDir: string(opts.WorkDir), schemas: opts.Drivers,
		givenVariables: map[string]bool{},
		sources:        map[string][]byte{}, encodedSources: map[string]encodedSource{},
		positions: map[string]hcl.Range{}, failedPaths: map[string]bool{}, sensitivePaths: map[string]bool{},
	}
	body, diags := d.parse(src.Name, src.Data)
	d.reportHCL("", diags)
	clear(d.failedPaths)
	d.syntaxErrorLines = map[int]bool{}
	for _, x := range d.diags {
		d.syntaxErrorLines[x.Line] = true
	}
	if body == nil {
		return nil, nil, d.diags.truncate()
	}
	d.forImage, d.isStored, d.hasFiles = opts.ForImage, opts.IsStored, src.Dir != "" || src.HasFiles
	job, others := d.document(body, opts, limit)
	d.complete(job, opts)
	d.warnMixedNormalization(src)
	jobs := d.pipeline(job, others, opts)
	d.reportChangedNumbers()
	return jobs, d.warnings, d.diags.truncate()
}

// complete sets the defaults of the job that was just read, and checks it.
func (d *decoder) complete(job *sheaf.Job, opts Options) {
	for _, p := range explicitZeroErrors(job, d.isSet) {
		if rng, _ := d.locate(p.Field); !d.hasError(p.Field) {
			d.report(rng, p)
		}
	}
	applyDefaults(job, d.isSet)
	callerDefaults(job, opts, d.isSet)
	d.resolve(job, opts.Local)
	d.validate(job)
	d.rejectSensitive()
	d.warnEmptyEntrypoint("task", &job.Task)
	if job.Reduce != nil {
		d.warnEmptyEntrypoint("reduce.task", &job.Reduce.Task)
	}
}
