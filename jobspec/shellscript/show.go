package shellscript

import (
	"slices"
	"strings"
)

// style is how a value is written into a script for people to read.
type style uint8

const (
	notShown style = iota // the script is shown as the task gets it
	asArgument
	asNextArgument
	alwaysQuoted
	inSingleQuotes
	inDoubleQuotes
)

// Show returns the script with its values in it, for people to read. quote quotes an argument. ok is false if that is not possible.
func (s *Script) Show(values func(Word) []string, quote func(string) string) (text string, ok bool) {
	edits := slices.Clone(s.edits)
	for i, e := range edits {
		if e.value == nil {
			continue
		}
		list := values(e.value)
		if strings.Contains(s.text, "<<") && strings.Contains(strings.Join(list, ""), "\n") { // a line could end a here-document
			return "", false
		}
		switch e.style {
		case asArgument, asNextArgument:
			for k, v := range list {
				list[k] = quote(v)
				if v == "" {
					list[k] = "''"
				}
			}
			edits[i].text = strings.Join(list, " ")
			if e.style == asNextArgument {
				edits[i].text = " " + edits[i].text
			}
		case alwaysQuoted:
			edits[i].text = SingleQuote(list[0])
		case inSingleQuotes:
			edits[i].text = strings.ReplaceAll(list[0], "'", `'\''`)
		case inDoubleQuotes:
			edits[i].text = doubleQuoteEscaper.Replace(list[0])
		default:
			return "", false
		}
	}
	return apply(s.text, edits), true
}

var doubleQuoteEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")
