package shard

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
)

// Rule is a job's compiled split.
type Rule struct {
	hasSeveralRoots bool // the base is the root only because several inputs are split

	warnOfDirs bool // see WarnOfSkippedDirs

	inputs    []sheaf.Input
	base      string // absolute, clean
	baseDepth int    // number of names in base
	globText  string // the glob as written
	glob      *glob.Glob
	patterns  [][]glob.Segment // base and glob together, from "/"
	files     bool             // files can be atoms
	dirs      bool             // directories can be atoms

	batch             int   // atoms per partition; 0 is unlimited
	maxBytes          int64 // 0 is unlimited
	partitions        int   // 0 is any number
	stable            bool  // paths determine the end of a batch; batch is the average size
	groupBy           *regexp.Regexp
	groupRest         string // one of sheaf.GroupRest…
	allowEmpty        bool
	dots              glob.Dots
	confirmsSkipping  bool     // skip_hidden is stated, so hidden names need no warning
	withHidden        *Rule    // the same with wildcards that match them; nil without such a warning
	inputsOutsideBase []string // inputs outside the base

	field       string // its field in the job
	onlyInput   int32  // index of the only input, or everyInput
	combination *combination
}

// maxSegments limits base path and glob together, so that the matching positions in a pattern fit in one word.
const maxSegments = 63

// dots returns which wildcards of a split match a leading dot.
func dots(s *sheaf.Split) glob.Dots {
	switch {
	case s.SkipDotfiles:
		return glob.SkipDotfiles
	case s.SkipHidden:
		return glob.SkipDotDirs
	}
	return glob.MatchDotfiles
}

// everyInput marks a glob for all inputs.
const everyInput int32 = -1

// Compile returns the rule of a job's split. Its error is the first one of [Check].
func Compile(job *sheaf.Job) (*Rule, error) {
	r, found := compile(job)
	if len(found) > 0 {
		return nil, found[0]
	}
	return r, nil
}

// Check returns all errors in a job's split, considering its inputs. They have class Invalid, name the argument and
// suggest a fix. Validation and splitting both use this function, so an accepted job also runs.
func Check(job *sheaf.Job) []*sheaf.Error {
	_, found := compile(job)
	return found
}

func compile(job *sheaf.Job) (*Rule, []*sheaf.Error) {
	s := job.Split
	if s == nil {
		return nil, userErrors(invalid("split", "the job has no split", "add one, or use count"))
	}
	r := &Rule{
		inputs: job.WithoutBroadcasts().Inputs, batch: s.BatchSize, maxBytes: int64(s.MaxBytes), partitions: s.Partitions, stable: s.Stable,
		groupRest: s.GroupRest, allowEmpty: s.AllowEmpty, dots: dots(s), confirmsSkipping: s.SkipHidden,
		field: "split", onlyInput: everyInput,
	}
	if s.HasRows() {
		return r, userErrors(checkValues(s), checkListed(job))
	}
	if len(s.GroupAlso) > 0 {
		return r, userErrors(invalid("split.group_by", "group_by is a list of columns, and the split has no rows",
			"write one regular expression, whose captures are the key"))
	}
	err := errors.Join(checkListed(job), checkEach(s), r.checkBatching(), r.setGroups(s.GroupBy, s.Combine != nil))
	if s.Each && !s.Batched() {
		r.batch = 1
	}
	switch {
	case len(job.Inputs) == 0:
		return r, userErrors(invalid("split", "split has nothing to split: the job has no input",
			`add an input "NAME" { source = "…", mount = "…" } with each argument on a line of its own, or write count instead of split`),
			err)
	case len(r.inputs) == 0:
		return r, userErrors(invalid("split", "split has nothing to split: all inputs of the job are broadcast",
			"leave out broadcast for the input whose files to divide, or write count instead of split"), err)
	case s.Combine != nil:
		return r, userErrors(err, r.compileCombination(job))
	}
	return r, userErrors(err, r.setGlob(s.BasePath, s.Glob, s.Match))
}

// userErrors returns the user errors in errs.
func userErrors(errs ...error) []*sheaf.Error {
	var found []*sheaf.Error
	for _, err := range errs {
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			found = append(found, userErrors(joined.Unwrap()...)...)
			continue
		}
		var e *sheaf.Error
		if errors.As(err, &e) {
			found = append(found, e)
		}
	}
	return found
}

// setGlob sets the base, the patterns and the kinds of atoms.
func (r *Rule) setGlob(base, globText, match string) (err error) {
	r.globText = globText
	baseErr := r.setBase(base)
	if r.glob, err = glob.Compile(globText, r.dots); err != nil {
		invalidGlob, _ := errors.AsType[*sheaf.Error](err)
		return errors.Join(baseErr, invalidGlob.WithField("split.glob"), checkMatch(match))
	}
	if err := errors.Join(baseErr, r.setMatch(match)); err != nil {
		return err
	}
	r.compileWithHidden(match)
	return r.setPatterns()
}

func invalid(field, msg, hint string) error {
	return sheaf.Invalid.New(msg).WithField(field).WithHint(hint)
}

// setBase sets the base path, or its default.
func (r *Rule) setBase(base string) error {
	switch {
	case base == "" && len(r.inputs) == 1:
		base = r.inputs[0].Mount
	case base == "":
		base, r.hasSeveralRoots = "/", r.onlyInput == everyInput
	case base[0] != '/':
		return invalid("split.base_path", fmt.Sprintf("base_path %q is not absolute", base), fmt.Sprintf("write %q", "/"+base))
	}
	var names []string
	for _, name := range strings.Split(base, "/") {
		switch name {
		case "", ".":
		case "..":
			return invalid("split.base_path", fmt.Sprintf("base_path %q has a \"..\"", base), "write the path without it")
		default:
			names = append(names, name)
		}
	}
	r.base, r.baseDepth = "/"+strings.Join(names, "/"), len(names)
	for _, in := range r.inputs {
		if !sheaf.PathWithin(in.Mount, r.base) && !sheaf.PathWithin(r.base, in.Mount) {
			r.inputsOutsideBase = append(r.inputsOutsideBase, in.Name)
		}
	}
	if len(r.inputsOutsideBase) == len(r.inputs) {
		var mounts []string
		for _, in := range r.inputs {
			mounts = append(mounts, in.Mount)
		}
		return invalid("split.base_path", fmt.Sprintf("no input is mounted at base_path %q, above it or below it", base),
			"the mounts are "+strings.Join(mounts, ", "))
	}
	return nil
}

// setPatterns combines the base and the glob.
func (r *Rule) setPatterns() error {
	var base []glob.Segment
	for _, name := range strings.Split(r.base, "/") {
		if name != "" {
			base = append(base, glob.Literal(name))
		}
	}
	for _, p := range r.glob.Patterns {
		p = append(slices.Clone(base), p...)
		if len(p) > maxSegments {
			return sheaf.Invalid.Errorf("base_path and glob have %d segments together", len(p)).WithField("split.glob").
				WithLimit(strconv.Itoa(maxSegments)).WithHint("use ** for many levels")
		}
		r.patterns = append(r.patterns, p)
	}
	return nil
}

// WarnOfSkippedDirs makes the split warn about directories that the glob matches, and whose files it does not. It is for callers
// that chose sheaf.MatchFiles themselves.
func (r *Rule) WarnOfSkippedDirs() { r.warnOfDirs = !r.glob.IsDeep }

func checkMatch(match string) error {
	switch match {
	case "", sheaf.MatchAny, sheaf.MatchFiles, sheaf.MatchDirs:
		return nil
	}
	return invalid("split.match", fmt.Sprintf("match is %q", match), `write "any", "files" or "dirs"`)
}

// setMatch sets the kinds of atoms, by default according to the glob.
func (r *Rule) setMatch(match string) error {
	if err := checkMatch(match); err != nil {
		return err
	}
	whole := r.glob.IsRoot()
	switch {
	case match == sheaf.MatchFiles && whole:
		return invalid("split.match", fmt.Sprintf("glob %q is the whole tree, a directory, and match is \"files\"", r.globText),
			`write glob = "/**" for every file`)
	case match == sheaf.MatchFiles && r.glob.DirsOnly:
		return invalid("split.match", fmt.Sprintf("glob %q ends in a slash, which means directories, and match is \"files\"", r.globText),
			"leave out the slash")
	case match == sheaf.MatchFiles:
		r.files = true
	case match == sheaf.MatchDirs:
		r.dirs = true
	case whole:
		r.files, r.dirs = true, true // the base may be a file
	case r.glob.DirsOnly:
		r.dirs = true
	case r.glob.IsDeep && match == "":
		r.files = true
	default:
		r.files, r.dirs = true, true
	}
	return nil
}

func (r *Rule) checkBatching() error {
	atLeastOne := func(field string, n int64) error {
		if n < 0 {
			return sheaf.Invalid.Errorf("%s is %d", field, n).WithField("split." + field).WithLimit("at least 1").
				WithHint("write 1 or more, or leave it out")
		}
		return nil
	}
	if err := atLeastOne("batch_size", int64(r.batch)); err != nil {
		return err
	}
	if err := atLeastOne("max_bytes", r.maxBytes); err != nil {
		return err
	}
	if err := atLeastOne("partitions", int64(r.partitions)); err != nil {
		return err
	}
	if r.partitions > sheaf.MaxPartitions {
		return tooManyPartitions("split.partitions", fmt.Sprintf("partitions is %d", r.partitions))
	}
	if r.partitions > 0 && (r.batch > 0 || r.maxBytes > 0) {
		return invalid("split.partitions", "partitions cannot be used together with batch_size or max_bytes",
			"keep one: partitions fixes how many there are, the others how large they are")
	}
	return r.checkStable()
}

// checkStable checks the arguments for stable batches: they need an average size, and nothing else may fix the cuts.
func (r *Rule) checkStable() error {
	switch {
	case !r.stable:
	case r.partitions > 0:
		return invalid("split.stable", "stable cannot be used together with partitions, which moves every cut when one file is added",
			"keep one: give batch_size, the average, to stable batches")
	case r.batch == 0:
		return invalid("split.stable", "stable batches have no average size", "set batch_size")
	}
	return nil
}

func tooManyPartitions(field, msg string) error {
	return sheaf.Invalid.New(msg).WithField(field).WithLimitf("%d partitions", sheaf.MaxPartitions).
		WithHint("put more into each partition: raise batch_size or max_bytes, or match directories")
}

// setGroups sets the expression whose captures are the key.
func (r *Rule) setGroups(expr string, isCombined bool) error {
	switch r.groupRest {
	case "":
		r.groupRest = sheaf.GroupRestError
	case sheaf.GroupRestError, sheaf.GroupRestKeep, sheaf.GroupRestDrop:
	default:
		return invalid("split.group_rest", fmt.Sprintf("group_rest is %q", r.groupRest), `write "error", "keep" or "drop"`)
	}
	if expr == "" {
		if r.groupRest != sheaf.GroupRestError && (!isCombined || r.groupRest != sheaf.GroupRestDrop) {
			return invalid("split.group_rest", "group_rest is set without group_by", "add group_by, or leave group_rest out")
		}
		return nil
	}
	re, err := compileKeyPattern("split.group_by", "group_by", expr)
	if err != nil {
		return err
	}
	r.groupBy = re
	return nil
}

// maxPattern is the longest regular expression in bytes. Compiled expressions are many times larger.
const maxPattern = 1024

// compileKeyPattern compiles an expression whose captures are a key.
func compileKeyPattern(field, name, expr string) (*regexp.Regexp, error) {
	if len(expr) > maxPattern {
		return nil, sheaf.Invalid.Errorf("%s is %d bytes long", name, len(expr)).WithField(field).
			WithLimit(strconv.Itoa(maxPattern) + " bytes").WithHint("shorten it")
	}
	re, err := regexp.Compile(expr)
	if err != nil {
		return nil, sheaf.Invalid.Errorf("%s %q is not a valid regular expression", name, expr).WithCause(err).WithField(field).
			WithHint("write it in RE2's syntax, without look-around and back-references")
	}
	if re.NumSubexp() == 0 {
		return nil, invalid(field, fmt.Sprintf("%s %q has no capture, which is needed for the key", name, expr),
			"put ( ) around the part of the path that is the key")
	}
	return re, nil
}

// relativeToBase returns an atom's path below the base, with a leading slash.
func (r *Rule) relativeToBase(path string) string {
	// The path may contain the base in another normal form, with other bytes but the same depth.
	offset := 0
	for range r.baseDepth {
		i := strings.IndexByte(path[offset+1:], '/')
		if i < 0 {
			return "/"
		}
		offset += 1 + i
	}
	return path[offset:]
}

// inputName returns the name of an entry's input, or "" if the entry contains several.
func (r *Rule) inputName(input int32) string {
	if input < 0 || int(input) >= len(r.inputs) {
		return ""
	}
	return r.inputs[input].Name
}

// EmptyIdentity is the identity of the only atom in the manifest of a tree without inputs.
const EmptyIdentity = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

// Whole returns the shard of every partition in a job without a split: each input's mount as a directory atom,
// without size and identity.
func Whole(inputs []sheaf.Input) sheaf.Shard {
	var s sheaf.Shard
	for _, in := range inputs {
		s.Data = append(s.Data, sheaf.Datum{Atoms: []sheaf.Atom{{Path: in.Mount, Input: in.Name, Dir: true}}})
	}
	return s
}

// IgnoreOtherInputs drops the warning about inputs outside the base path, for callers that list each input on its own.
func (r *Rule) IgnoreOtherInputs() { r.inputsOutsideBase = nil }
