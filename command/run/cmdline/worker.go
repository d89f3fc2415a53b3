package cmdline

import (
	"encoding/json"
	"slices"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/sheaf"
)

// request has the placeholders whose values a worker gets in its requests, instead of in arguments.
type request struct {
	items []word
	names []string // of row
	row   []word
	out   word // nil without -o
}

func (r *request) addColumn(name string, value part) {
	r.names = append(r.names, name)
	r.row = append(r.row, word{value})
}

// words returns all of them. r may be nil.
func (r *request) words() []word {
	if r == nil {
		return nil
	}
	return append(slices.Concat(r.items, r.row), r.out)
}

// setRequest chooses the placeholders of a worker's requests.
func (c *Command) setRequest(s *scanner) error {
	switch {
	case c.list.Kind == items.None:
		return sheaf.Invalid.New("-worker needs items").WithHint("name files before --, or give -rows or -sweep")
	case c.options.Pipe:
		return sheaf.Invalid.New("-worker cannot be used with -pipe: a worker has no stdin for each piece").
			WithHint("replace -pipe by -records KIND, which gives it files")
	}
	for _, p := range slices.Concat(c.typed...) {
		if p.source != literal {
			return sheaf.Invalid.Errorf("%s cannot be used in the command of a worker, which handles many items", p.text).
				WithHint(`leave it out, and read "items", "row" and "out" from each request`)
		}
	}
	r := &request{items: c.splitRow(s.scan("{}"))}
	if c.hasTable() {
		for i, name := range c.list.Columns {
			r.addColumn(name, part{text: "{" + name + "}", source: fromColumn, column: i})
		}
	}
	for i, p := range c.parameters() {
		r.addColumn(c.list.Parameters()[i], p)
	}
	if c.list.Grouped() && !slices.Contains(r.names, "key") {
		r.addColumn("key", part{text: "{key}", source: fromKey})
	}
	if c.list.OutDir() != "" {
		r.out = word{{text: "{out}", source: fromOut}}
		if c.list.Batched() { // it is the directory that all items share
			r.out = append(r.out, part{text: "/"})
		}
	}
	c.request = r
	return nil
}

// Worker returns the worker block of the task, or nil if the command is no worker.
func (c *Command) Worker() *sheaf.Worker {
	r := c.request
	if r == nil {
		return nil
	}
	w := &sheaf.Worker{Out: c.template(r.out), Row: map[string]string{}}
	for _, item := range r.items {
		w.Items = append(w.Items, c.template(item))
	}
	for i, name := range r.names {
		w.Row[name] = c.template(r.row[i])
	}
	return w
}

// renderRequest returns what must precede a worker's command in a shell, so that it handles one partition.
func (c *Command) renderRequest(values func(word) []string) string {
	r := c.request
	var list []string
	for _, w := range r.items {
		list = append(list, values(w)...)
	}
	rows := []map[string]string{{}}
	for i, name := range r.names {
		column := values(r.row[i])
		for len(rows) < len(column) {
			rows = append(rows, map[string]string{})
		}
		for k, row := range rows {
			row[name] = column[min(k, len(column)-1)]
		}
	}
	message := map[string]any{"id": "1", "items": list, "row": rows[0], "out": values(r.out)[0], "env": struct{}{}}
	if c.several() && len(r.names) > 0 {
		delete(message, "row")
		message["rows"] = rows
	}
	line, _ := json.Marshal(message) // strings
	return `printf '%s\n' ` + output.PosixQuote(string(line)) + " | " + sheaf.WorkerInVariable + "=/dev/stdin " + sheaf.WorkerOutVariable +
		"=/dev/stderr "
}
