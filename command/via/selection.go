package via

import (
	"cmp"
	"context"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

var (
	// placeholder matches what the host or a shell replaces in a word.
	placeholder = lazy.Regexp(`\$?\{[^{}]*\}`)
	// commandWord matches a word of a script or an option's value.
	commandWord = lazy.Regexp(`[^\s;|&<>()'"=,]+`)
)

// selection returns the paths that the command names. Only the host interprets it, so any word may be one, with the values of any item.
func (r *request) selection(ctx context.Context, l line) mirror.Selection {
	s := mirror.Selection{With: r.with, Out: strings.TrimSuffix(r.out, "/")}
	for _, item := range items.Expand(ctx, r.relative, s.Out) {
		s.Items = append(s.Items, path.Clean(filepath.ToSlash(item)))
	}
	add := func(dir string, words ...string) {
		for _, word := range words {
			p, ok := inMirror(path.Join(dir, word))
			if ok && scriptscan.HasName(path.Base(word)) && !path.IsAbs(word) && !placeholder.MatchString(word) {
				s.Words = append(s.Words, p)
			}
		}
	}
	words := slices.Clone(l.tail)
	for _, a := range l.args {
		if a.flag != "ignore" && a.flag != "o" && a.flag != "sweep" && !a.isItem {
			words = append(words, a.value)
		}
	}
	for _, word := range slices.Clone(words) {
		words = append(words, commandWord.FindAllString(word, -1)...)
	}
	for _, word := range words {
		if add("", word); path.Base(word) == "*" {
			add("", path.Dir(word))
		}
	}
	if len(l.tail) == 0 && len(s.Items) == 1 { // a jobspec
		add(path.Dir(s.Items[0]), commandWord.FindAllString(scriptscan.ReadText(s.Items[0]), -1)...)
		return s
	}
	templates := slices.DeleteFunc(words, func(word string) bool { return !placeholder.MatchString(word) })
	if len(templates) == 0 { // the host appends it
		templates = []string{"{}"}
	}
	for _, sweep := range l.values("sweep") {
		name, values, _ := strings.Cut(sweep, "=")
		for _, template := range slices.Clone(templates) {
			for value := range strings.SplitSeq(values, ",") {
				if filled := fill(template, []string{name}, []string{value}, false); filled != template {
					templates = append(templates, filled)
				}
			}
		}
		add("", strings.Split(values, ",")...)
	}
	add("", templates...)
	table := r.readTable(ctx, l, s.Items, templates)
	for row := range table.All() {
		for _, template := range templates {
			if template == "{}" { // all values, or a command
				add("", slices.Concat(row, commandWord.FindAllString(row[0], -1))...)
			} else {
				add("", fill(template, table.Columns, row, true))
			}
		}
	}
	return s
}

// readTable returns the items as rows. The host reports what cannot be read.
func (r *request) readTable(ctx context.Context, l line, files, templates []string) *sheaf.Rows {
	var in io.Reader
	name := l.last("rows")
	if f, err := os.Open(name); err == nil {
		defer f.Close()
		in = f
	} else if r.stdin != nil {
		in = io.NewSectionReader(r.stdin, 0, r.stdin.Size())
	} else {
		table := &sheaf.Rows{Columns: []string{"1"}}
		for _, file := range files {
			table.Values = append(table.Values, []string{file})
		}
		return table
	}
	options := rows.Options{NoHeader: l.values("no-header") != nil, Null: l.values("0") != nil, HasHeader: l.last("header") == "1"}
	for _, text := range placeholder.FindAllString(strings.Join(templates, " "), -1) {
		column, _ := modifier.Cut(text[1 : len(text)-1])
		options.Names = append(options.Names, column)
	}
	table, err := rows.Read(ctx, name, in, options)
	if err != nil {
		return &sheaf.Rows{}
	}
	return table.Rows
}

// fill replaces the placeholders of some columns in a word. Only those of an item have numbers.
func fill(word string, columns, values []string, isItem bool) string {
	return placeholder.ReplaceAllStringFunc(word, func(text string) string {
		name, mod := modifier.Cut(text[1 : len(text)-1])
		column := slices.IndexFunc(columns, func(c string) bool { return strings.EqualFold(c, name) })
		if n, err := strconv.Atoi(cmp.Or(name, "1")); err == nil && isItem && column < 0 {
			column = n - 1
		}
		if column < 0 || column >= len(values) {
			return text
		}
		return mod.Apply(values[column])
	})
}
