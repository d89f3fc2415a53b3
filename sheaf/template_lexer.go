package sheaf

import (
	"fmt"
	"slices"
	"strings"
)

// templateSyntax is a dialect of ${…}. In both, "${name}" is a reference and "$${" is a literal "${". They differ in which "${"
// they recognize.
type templateSyntax struct {
	index  func(s string) int    // offset of the first "${" that opens a reference or ends an escape, or -1
	escape func(s string) string // encodes s as a literal
}

var (
	// taskSyntax recognizes every "${". Config, env and constraints use it.
	taskSyntax = templateSyntax{func(s string) int { return strings.Index(s, "${") }, EscapeTemplate}
	// startSyntax recognizes only "${param." and "${schedule.". Sources, globs, meta and files use it.
	startSyntax = templateSyntax{indexStartReference, EscapeStart}
)

// cut is the lexer for both dialects; see [CutReference]. It allocates only for escapes.
func (x templateSyntax) cut(s string) (literal, name, rest string, found bool) {
	var unescaped strings.Builder
	i := x.index(s)
	for ; i > 0 && s[i-1] == '$'; i = x.index(s) {
		unescaped.WriteString(s[:i])
		unescaped.WriteByte('{')
		s = s[i+2:]
	}
	if i < 0 {
		return unescaped.String() + s, "", "", false
	}
	if name, rest, found = strings.Cut(s[i+2:], "}"); !found {
		name, rest = "", s[i:]
	}
	return unescaped.String() + s[:i], name, rest, found
}

// CutReference splits a string in the form that [Expand] reads at its first reference. It returns the unescaped literal before the
// reference, its name, and the rest of s. If found is false, rest is empty or is a reference that is not closed.
func CutReference(s string) (literal, name, rest string, found bool) { return taskSyntax.cut(s) }

// CutStartReference returns the unescaped literal before the first ${param.…} or ${schedule.…}, its name, and the rest of s. The
// name is "" if there is none. A reference that is not closed is part of the literal.
func CutStartReference(s string) (literal, name, rest string) {
	literal, name, rest, found := startSyntax.cut(s)
	if !found {
		return literal + rest, "", ""
	}
	return literal, name, rest
}

// unclosedReference returns the error for the rest of a string that begins with an unclosed reference.
func unclosedReference(rest string) *Error {
	return Invalid.Errorf("reference %q is not closed", rest).WithHint("close it with }, or write $${ for a plain ${")
}

// shield unescapes s and replaces its references with alphanumeric placeholders, which survive URL escaping and path cleaning.
// restore escapes the result again and puts the references back.
func (x templateSyntax) shield(s string) (shielded string, restore func(string) string) {
	prefix := "sheafreference"
	for strings.Contains(s, prefix) {
		prefix += "x"
	}
	var b strings.Builder
	var replacements []string
	for {
		literal, name, rest, found := x.cut(s)
		if !found {
			return b.String() + literal + rest, func(s string) string { return strings.NewReplacer(replacements...).Replace(x.escape(s)) }
		}
		placeholder := fmt.Sprintf("%s%dz", prefix, len(replacements)/2)
		b.WriteString(literal + placeholder)
		replacements = append(replacements, placeholder, "${"+name+"}")
		s = rest
	}
}

// ShieldReferences replaces ${param.…} and ${schedule.…} with placeholders that survive URL escaping. restore puts the references
// back after the string has been converted to a URL. s has the form that [CutStartReference] reads.
func ShieldReferences(s string) (shielded string, restore func(string) string) {
	return startSyntax.shield(s)
}

// ShieldTemplate is like [ShieldReferences], for a string in the form that [Expand] reads. It leaves s unchanged if s is malformed
// or has other references, which may differ between partitions.
func ShieldTemplate(s string) (shielded string, restore func(string) string) {
	names, err := TemplateReferences(s)
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return !IsStartReference(name) }) {
		return s, func(s string) string { return s }
	}
	return taskSyntax.shield(s)
}
