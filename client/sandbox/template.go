package sandbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/jsontext"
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

// compile parses a text.
func (r *resolver) compile(s string) (t template, err error) {
	if strings.Contains(s, "\x00") {
		return t, sheaf.Invalid.Errorf("text %q contains a NUL byte", s)
	}
	err = r.addText(&t, s)
	return t.joinLiterals(), err
}

// compileJSON returns the template of a config's JSON. References stand only inside its strings.
func (r *resolver) compileJSON(text []byte) (template, error) {
	var config any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&config); err != nil {
		return template{}, err
	}
	t := template{json: true}
	err := r.addValue(&t, config)
	return t.joinLiterals(), err
}

func (r *resolver) addValue(t *template, value any) (err error) {
	switch value := value.(type) {
	case string:
		t.addLiteral(`"`)
		err = r.addText(t, value)
		t.addLiteral(`"`)
	case []any:
		t.addLiteral("[")
		for i, element := range value {
			t.addLiteral(","[:min(i, 1)])
			err = cmp.Or(err, r.addElement(t, element))
		}
		t.addLiteral("]")
	case map[string]any:
		t.addLiteral("{")
		for i, key := range slices.Sorted(maps.Keys(value)) {
			t.addLiteral(","[:min(i, 1)])
			err = cmp.Or(err, r.addValue(t, key))
			t.addLiteral(":")
			err = cmp.Or(err, r.addValue(t, value[key]))
		}
		t.addLiteral("}")
	case nil:
		t.addLiteral("null")
	default: // a number or a bool
		t.addLiteral(fmt.Sprint(value))
	}
	return err
}

// addElement adds an element of a list. A string with a reference to each item is repeated for each.
func (r *resolver) addElement(t *template, element any) error {
	if text, isString := element.(string); isString {
		if names, _ := sheaf.TemplateReferences(text); slices.ContainsFunc(names, r.split.Repeats) { // addValue reports the error
			repeated := template{json: true}
			err := r.addValue(&repeated, text)
			t.parts, t.size = append(t.parts, part{ref: refRepeat, element: repeated.parts}), t.size+repeated.size
			return err
		}
	}
	return r.addValue(t, element)
}

func (r *resolver) addText(t *template, s string) error {
	if _, err := sheaf.Expand(s, func(name string) (string, bool) { _, ok := r.find(name); return "", ok }); err != nil {
		return err
	}
	for {
		text, name, rest, found := sheaf.CutReference(s)
		t.addContent(text)
		if !found {
			return nil
		}
		if p, _ := r.find(name); p.ref == literal {
			t.addContent(p.text)
		} else {
			p.repeats = r.split.Repeats(name)
			t.parts = append(t.parts, p)
		}
		s = rest
	}
}

// addContent is like addLiteral, but escapes the text in JSON.
func (t *template) addContent(text string) {
	if t.json {
		text = string(jsontext.Append(nil, text))
	}
	t.addLiteral(text)
}

func (t *template) addLiteral(text string) {
	t.size += len(text)
	t.parts = append(t.parts, part{text: text})
}

// joinLiterals joins the literal parts that follow each other, so that an execution appends few.
func (t template) joinLiterals() template {
	joined := template{size: t.size, json: t.json}
	var text strings.Builder
	flush := func() {
		if text.Len() > 0 {
			joined.parts = append(joined.parts, part{text: text.String()})
			text.Reset()
		}
	}
	for _, p := range t.parts {
		if p.ref == literal {
			text.WriteString(p.text)
			continue
		}
		flush()
		joined.parts = append(joined.parts, p)
	}
	flush()
	return joined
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
			b = jsontext.Append(b, v.get(p)) // drivers.DecodeConfig reads bytes that are not UTF-8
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
