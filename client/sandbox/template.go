package sandbox

import (
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// values are the values of run-time references in one execution.
type values struct {
	index, execution, attempt, workDir string
	slot                               int

	number  string // of the partition, from 1
	item    Item   // the first of the partition
	current *Item  // while an argument is repeated
}

// template is a text with run-time references, parsed once for a run. References with the same value in all
// executions are already filled in.
type template struct {
	parts []part
	size  int  // bytes of the literal parts
	json  bool // the text is JSON, and its references stand in strings
}

// part is a literal text, or a reference that differs between executions.
type part struct {
	text    string // for refTuple, the input
	ref     reference
	column  int    // of a row
	repeats bool   // the reference has a value for each item
	element []part // for refRepeat
}

type reference uint8

const (
	literal reference = iota
	refIndex
	refExecution
	refAttempt
	refWorkDir
	refSlot
	refNumber
	refPath
	refName
	refDir
	refStem
	refNameStem
	refRelPath
	refRelDir
	refRelStem
	refKey
	refColumn
	refTuple
	refRepeat // an element of a JSON list, once for each item
)

var references = map[string]reference{
	"partition.index":     refIndex,
	"execution.id":        refExecution,
	"attempt":             refAttempt,
	workdir.Reference:     refWorkDir,
	workdir.SlotReference: refSlot,
}

var itemReferences = map[string]reference{
	"item.number":    refNumber,
	"item.path":      refPath,
	"item.paths":     refPath,
	"item.name":      refName,
	"item.dir":       refDir,
	"item.stem":      refStem,
	"item.name_stem": refNameStem,
	"item.rel_path":  refRelPath,
	"item.rel_dir":   refRelDir,
	"item.rel_stem":  refRelStem,
	"item.key":       refKey,
}

// resolver finds the values of references.
type resolver struct {
	fixed   func(name string) (string, bool) // references that are the same for the whole run
	known   []string                         // references below "item." that the job may use
	columns []string                         // of the job's rows
	split   *sheaf.Split
}

// find returns the part for a reference.
func (r *resolver) find(name string) (part, bool) {
	if ref, ok := references[name]; ok {
		return part{ref: ref}, true
	}
	if column, ok := sheaf.ReferredColumn(name); ok {
		index := slices.Index(r.columns, column)
		return part{ref: refColumn, column: index}, index >= 0
	}
	if ref, ok := itemReferences[name]; ok {
		return part{ref: ref}, slices.Contains(r.known, name)
	}
	if input, ok := strings.CutPrefix(name, "item."); ok {
		return part{ref: refTuple, text: strings.TrimSuffix(input, ".path")}, slices.Contains(r.known, name)
	}
	text, ok := r.fixed(name)
	return part{text: text}, ok
}

// mark stands for a reference while a text is parsed. No text contains it: neither JSON nor a variable may hold a NUL.
const mark = "\x00"

// compile parses a text.
func (r *resolver) compile(s string) (template, error) { return r.parse(s, false) }

// compileJSON parses the JSON of a config. References stand only inside its strings, so their values are escaped like
// the content of a string.
func (r *resolver) compileJSON(text []byte) (template, error) { return r.parse(string(text), true) }

func (r *resolver) parse(s string, isJSON bool) (template, error) {
	if strings.Contains(s, mark) {
		return template{}, sheaf.Invalid.Errorf("text %q contains a NUL byte", s)
	}
	var found []part
	expanded, err := sheaf.Expand(s, func(name string) (string, bool) {
		if isJSON && strings.IndexByte(name, '\\') >= 0 {
			if json.Unmarshal([]byte(`"`+name+`"`), &name) != nil {
				return "", false
			}
		}
		p, ok := r.find(name)
		if p.ref != literal {
			p.repeats = r.split.Repeats(name)
			found = append(found, p)
			return mark, ok
		}
		if isJSON {
			p.text = string(appendJSONText(nil, p.text))
		}
		return p.text, ok
	})
	if err != nil {
		return template{}, err
	}
	t := template{json: isJSON, size: len(expanded)}
	var from int
	if isJSON {
		for start, end := range listElements(expanded) {
			before := strings.Count(expanded[from:start], mark)
			inside := found[before : before+strings.Count(expanded[start:end], mark)]
			if slices.ContainsFunc(inside, func(p part) bool { return p.repeats }) {
				t.parts = append(t.parts, interleave(expanded[from:start], found)...)
				t.parts = append(t.parts, part{ref: refRepeat, element: interleave(expanded[start:end], inside)})
				from, found = end, found[before+len(inside):]
			}
		}
	}
	t.parts = append(t.parts, interleave(expanded[from:], found)...)
	return t, nil
}

// interleave returns the parts of a text whose marks stand for the first of refs.
func interleave(s string, refs []part) (parts []part) {
	for i, text := range strings.Split(s, mark) {
		if i > 0 {
			parts = append(parts, refs[i-1])
		}
		if text != "" {
			parts = append(parts, part{text: text})
		}
	}
	return parts
}

// listElements yields the bounds of the strings in JSON that are elements of a list and contain a mark, with their quotes.
func listElements(s string) iter.Seq2[int, int] {
	return func(yield func(start, end int) bool) {
		var open []byte // brackets
		for i := 0; i < len(s); i++ {
			switch s[i] {
			case '[', '{':
				open = append(open, s[i])
			case ']', '}':
				open = open[:len(open)-1]
			case '"':
				start := i
				for i++; s[i] != '"'; i++ {
					if s[i] == '\\' {
						i++
					}
				}
				inList := open[len(open)-1] == '['
				if !inList || !strings.Contains(s[start:i], mark) {
					continue
				}
				if !yield(start, i+1) {
					return
				}
			}
		}
	}
}

// repeats reports whether t has an element for each item.
func (t template) repeats() bool {
	return slices.ContainsFunc(t.parts, func(p part) bool { return p.ref == refRepeat })
}

// constant reports whether t is the same in every execution.
func (t template) constant() bool {
	return len(t.parts) == 0 || len(t.parts) == 1 && t.parts[0].ref == literal
}

// appendTo appends t with its references filled in.
func (t template) appendTo(b []byte, v *values) []byte {
	for _, p := range t.parts {
		switch {
		case p.ref == literal:
			b = append(b, p.text...)
		case p.ref == refRepeat:
			b = template{parts: p.element, json: true}.appendEach(b, v)
		case t.json:
			b = appendJSONText(b, v.get(p))
		default:
			b = append(b, v.get(p)...)
		}
	}
	return b
}

// appendEach appends t for each item, with commas between them.
func (t template) appendEach(b []byte, v *values) []byte {
	if len(v.item.all) == 0 {
		return t.appendTo(b, v)
	}
	for i := range v.item.all {
		if i > 0 {
			b = append(b, ',')
		}
		v.current = &v.item.all[i]
		b = t.appendTo(b, v)
	}
	v.current = nil
	return b
}

// get returns the value of a reference.
func (v *values) get(p part) string {
	item := &v.item
	if p.repeats && v.current != nil {
		item = v.current
	}
	switch p.ref {
	case refIndex:
		return v.index
	case refExecution:
		return v.execution
	case refAttempt:
		return v.attempt
	case refWorkDir:
		return v.workDir
	case refSlot:
		return strconv.Itoa(v.slot)
	case refNumber:
		return v.number
	case refPath:
		return item.path
	case refName:
		return modifier.Name.Apply(item.name)
	case refDir:
		return modifier.Dir.Apply(item.path)
	case refStem:
		return modifier.Stem.Apply(item.path)
	case refNameStem:
		return modifier.NameStem.Apply(item.name)
	case refRelPath:
		return item.relative
	case refRelDir:
		return modifier.Dir.Apply(item.relative)
	case refRelStem:
		return modifier.Stem.Apply(item.relative)
	case refKey:
		return item.key
	case refColumn:
		return item.row[p.column]
	case refTuple:
		return item.tuple[p.text]
	}
	return p.text
}

// appendJSONText appends a text as the content of a JSON string. Bytes that are not UTF-8 stay as they are;
// drivers.DecodeConfig reads them.
func appendJSONText(b []byte, s string) []byte {
	const hex = "0123456789abcdef"
	from := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b = append(b, s[from:i]...)
		from = i + 1
		if c < ' ' {
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		} else {
			b = append(b, '\\', c)
		}
	}
	return append(b, s[from:]...)
}
