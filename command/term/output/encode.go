package output

import (
	"encoding/json"
	"fmt"
)

// Structured reports whether -json, -t or -q is set. Stdout then has nothing but that format.
func (ui *UI) Structured() bool { return ui.JSON || ui.Template != "" || ui.Quiet }

// Encode prints v in the format that -json, -t or -q selects, and reports whether one of them is set. -q prints the IDs.
func (ui *UI) Encode(v any, ids ...string) (bool, error) {
	ui.FormatUsed = true
	switch {
	case ui.JSON:
		if ui.Template != "" {
			ui.Warn("-t has no effect with -json")
		}
		enc := json.NewEncoder(ui.Stdout)
		enc.SetIndent("", "  ")
		return true, enc.Encode(v)
	case ui.Template != "":
		return true, printTemplate(ui.Stdout, ui.Template, v)
	case ui.Quiet:
		for _, id := range ids {
			ui.Println(id)
		}
	}
	return ui.Quiet, nil
}

// EncodeLine is like Encode for an item of a stream: it prints JSON on one line.
func (ui *UI) EncodeLine(v any, ids ...string) (bool, error) {
	if ui.JSON {
		return true, json.NewEncoder(ui.Stdout).Encode(v)
	}
	return ui.Encode(v, ids...)
}

// Resultf prints v like Encode, or else the formatted line.
func (ui *UI) Resultf(v any, id, format string, args ...any) error {
	ok, err := ui.Encode(v, id)
	if !ok {
		_, err = fmt.Fprintln(ui.Stdout, fmt.Sprintf(format, args...))
	}
	return err
}

// ResultTable prints v like Encode, or else the rows.
func (ui *UI) ResultTable(v any, rows [][]string, ids ...string) error {
	if ok, err := ui.Encode(v, ids...); ok {
		return err
	}
	return ui.Table(rows)
}
