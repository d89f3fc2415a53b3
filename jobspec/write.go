package jobspec

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Write returns a complete job as HCL, without its defaults. Parsing the result returns the same job.
func Write(job *sheaf.Job) []byte {
	w := &writer{}
	w.job(job)
	return hclwrite.Format(w.out.Bytes())
}

// writer writes blocks and arguments. It omits empty blocks, unless they have a name.
type writer struct {
	out     bytes.Buffer
	pending []string // headers of blocks that are still empty

	templated bool // the job's strings may refer to values of a start
}

func (w *writer) flush() {
	for _, h := range w.pending {
		if h != "" && !bytes.HasSuffix(w.out.Bytes(), []byte("{\n")) && w.out.Len() > 0 {
			w.out.WriteByte('\n')
		}
		w.out.WriteString(h)
	}
	w.pending = w.pending[:0]
}

// open begins a block. Its header is written with the first content.
func (w *writer) open(kind, label string) {
	if label != "" {
		kind += " " + quote(label)
	}
	w.openIfUsed(kind)
	if label != "" {
		w.flush()
	}
}

// openIfUsed begins a block that is left out if it stays empty.
func (w *writer) openIfUsed(header string) { w.pending = append(w.pending, header+" {\n") }

func (w *writer) close() {
	if n := len(w.pending); n > 0 {
		w.pending = w.pending[:n-1]
		return
	}
	w.out.WriteString("}\n")
}

func (w *writer) arg(name, value string) {
	w.flush()
	fmt.Fprintf(&w.out, "%s = %s\n", name, value)
}

func (w *writer) stringArg(name, value, def string) {
	if value != def {
		w.arg(name, quote(value))
	}
}

func (w *writer) intArg(name string, value, def int) {
	if value != def {
		w.arg(name, strconv.Itoa(value))
	}
}

func (w *writer) boolArg(name string, value, def bool) {
	if value != def {
		w.arg(name, strconv.FormatBool(value))
	}
}

func (w *writer) durationArg(name string, value, def sheaf.Duration) {
	if value != def {
		w.arg(name, quote(value.String()))
	}
}

func (w *writer) sizeArg(name string, value, def sheaf.Size) {
	if value != def {
		w.arg(name, quote(value.String()))
	}
}

func (w *writer) thresholdArg(name string, t sheaf.Threshold, always bool) {
	switch {
	case t.Percent > 0:
		w.arg(name, quote(t.String()))
	case t.Count != 0 || always:
		w.arg(name, t.String())
	}
}

func (w *writer) stringListArg(name string, list []string) {
	if list == nil {
		return
	}
	var q []string
	for _, s := range list {
		q = append(q, quote(s))
	}
	w.arg(name, "["+strings.Join(q, ", ")+"]")
}

func (w *writer) intListArg(name string, list []int) {
	var q []string
	for _, n := range list {
		q = append(q, strconv.Itoa(n))
	}
	w.arg(name, "["+strings.Join(q, ", ")+"]")
}

func (w *writer) stringMapArg(name string, m map[string]string, quoteValue func(string) string) {
	if m == nil {
		return
	}
	var b strings.Builder
	b.WriteString("{\n")
	for _, key := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%s = %s\n", mapKey(key), quoteValue(m[key]))
	}
	b.WriteString("}")
	w.arg(name, b.String())
}

// configValue returns a config value as HCL.
func (w *writer) configValue(v any) string {
	switch v := v.(type) {
	case string:
		return quoteTemplate(v)
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return formatFloat(v)
	case []any:
		var q []string
		for _, x := range v {
			q = append(q, w.configValue(x))
		}
		return "[" + strings.Join(q, ", ") + "]"
	case map[string]any:
		var b strings.Builder
		b.WriteString("{\n")
		for _, key := range slices.Sorted(maps.Keys(v)) {
			fmt.Fprintf(&b, "%s = %s\n", mapKey(key), w.configValue(v[key]))
		}
		b.WriteString("}")
		return b.String()
	}
	return "null"
}

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }

var plainKey = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_]*$`)

func mapKey(s string) string {
	if plainKey.MatchString(s) && s != "for" && s != "null" && s != "true" && s != "false" && s != "if" {
		return s
	}
	return quote(s)
}

// quoteTemplate returns a string in the form of [sheaf.Expand] as HCL. It keeps the references; everything else is
// literal.
func quoteTemplate(s string) string {
	var b strings.Builder
	for {
		literal, name, rest, found := sheaf.CutReference(s)
		if !found {
			return `"` + b.String() + escape(literal+rest) + `"`
		}
		b.WriteString(escape(literal) + "${" + hclReference(name) + "}")
		s = rest
	}
}
