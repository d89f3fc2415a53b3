package jobspec

import (
	"fmt"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// onePerLineHint is the hint for two arguments on one line.
const onePerLineHint = "HCL takes one argument a line inside a block: put each on a line of its own"

// hclHints has remedies for errors of the HCL parser and evaluator, by their summary. Other errors keep the library's
// detail.
var hclHints = map[string]string{
	"Missing newline after argument":           onePerLineHint,
	"Unexpected comma after argument":          onePerLineHint + ", without commas",
	"Invalid single-argument block definition": onePerLineHint,
	"Argument definition required":             onePerLineHint + "; a block inside a block begins on a line of its own",
	"Missing newline after block definition":   "end the line after the closing }",
	"Attribute redefined":                      "give the argument once",
	"Unclosed configuration block":             "close the block with }",
	"Unterminated template string":             `close the string with "`,
	"Variables not allowed":                    "put text in quotes",
}

// reportHCL converts and reports the errors of the HCL library, and marks path as failed.
func (d *decoder) reportHCL(path string, diags hcl.Diagnostics) {
	for _, h := range diags {
		if h.Severity != hcl.DiagError {
			continue
		}
		p := sheaf.Invalid.New(lowerFirst(strings.TrimSuffix(h.Summary, "."))).WithField(path).WithHint(hclHints[h.Summary])
		rng := hcl.Range{Filename: d.file, Start: hcl.InitialPos, End: hcl.InitialPos}
		if h.Subject != nil {
			rng = *h.Subject
		}
		text := d.sourceText(rng)
		switch h.Summary {
		case "Unknown variable", "Unsupported attribute":
			rng = d.expandToName(rng)
			p.Msg, p.Hint = d.unknownName(d.sourceText(rng))
		case "Call to unknown function":
			name, _, _ := strings.Cut(text, "(")
			p.Msg, p.Hint = fmt.Sprintf("there is no function %s", quoted(name)), functionHint(name)
		case "Invalid escape sequence":
			if len(text) >= 2 {
				p.Msg = fmt.Sprintf("%s is not a valid escape in a string", quoted(text))
				p.Hint = fmt.Sprintf(`a backslash is written twice: \%s`, text)
			}
		case "Invalid expression":
			if n := len(d.diags); n > 0 && h.Subject != nil && d.diags[n-1].Line == h.Subject.Start.Line {
				continue // a consequence of the previous error
			}
		case "Invalid character", "Unsupported operator":
			p.Msg, p.Hint = fmt.Sprintf("%s is not allowed here", quoted(text)), h.Detail
		}
		if p.Hint == "" {
			p.Hint = h.Detail
		}
		d.report(rng, p)
	}
}

// shellArgument matches a positional parameter of a shell, which is also a number of HCL.
var shellArgument = lazy.Regexp(`\$\{(0|[1-9]\d?)\}`)

// findShellExpansion returns the error about an expansion of a shell that HCL misreads, or nil. ${1} would become "1". Others cause the
// errors of the parser, which may be on a later line: ${#name} begins a comment.
func findShellExpansion(src []byte, name string, diags hcl.Diagnostics) *hcl.Diagnostic {
	hasFailed := diags.HasErrors() && diags[0].Subject != nil
	if !hasFailed && !shellArgument.Match(src) {
		return nil
	}
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	for i, token := range tokens {
		if hasFailed && token.Range.Start.Byte > diags[0].Subject.End.Byte {
			break
		}
		if token.Type != hclsyntax.TokenTemplateInterp {
			continue
		}
		text, summary := shellscript.ExpansionAt(src[token.Range.Start.Byte:]), "%s is no expression of HCL"
		if text == "" {
			continue
		}
		isAlone := tokens[i-1].Type == hclsyntax.TokenOQuote && i+3 < len(tokens) && tokens[i+3].Type == hclsyntax.TokenCQuote // no script
		if shellArgument.FindString(text) == text && !isAlone {
			summary = "HCL would take %s for a number"
		} else if _, errs := hclsyntax.ParseTemplate([]byte(text), name, hcl.InitialPos); !hasFailed || !errs.HasErrors() {
			continue
		}
		return &hcl.Diagnostic{Severity: hcl.DiagError, Subject: &token.Range, Summary: fmt.Sprintf("in a string, "+summary, quoted(text)),
			Detail: "for a shell's own, write " + escapeControl(strings.ReplaceAll(text, "${", "$${"))}
	}
	return nil
}

// unknownName returns the message and hint for an undefined name.
func (d *decoder) unknownName(name string) (msg, hint string) {
	root, _, _ := strings.Cut(strings.TrimSpace(name), ".")
	if root == "param" || root == "schedule" || strings.TrimSpace(name) == regionReference {
		return fmt.Sprintf("${%s} cannot be used here: it is known only when a run starts", name),
			`it may be used in strings of config, env, meta, source, glob, publish and the content of files, ` +
				`as in "report-${schedule.date}"`
	}
	if runtimeRoots[root] {
		return fmt.Sprintf("${%s} cannot be used here: it is known only while the task runs", name),
			`run-time references may be used in strings of config, env and constraints, alone or in longer text, ` +
				`as in "part-${partition.index}"`
	}
	escape := fmt.Sprintf("; for a shell's own write $${%s}, and %%%%{ for %%{", escapeControl(name))
	if known := d.declaredNames(root); known != "" {
		return fmt.Sprintf("%s is not defined", quoted(name)), known + escape
	}
	return fmt.Sprintf("unknown name %s",
		quoted(name)), "known are var.NAME, local.NAME and run-time references such as ${partition.index}" + escape
}

// expandToName extends a range to the entire dotted name around it.
func (d *decoder) expandToName(rng hcl.Range) hcl.Range {
	src := d.sources[rng.Filename]
	part := func(i int) bool {
		return i >= 0 && i < len(src) && (src[i] == '.' || src[i] == '_' || src[i] == '-' || src[i] >= '0' && src[i] <= '9' ||
			src[i]|0x20 >= 'a' && src[i]|0x20 <= 'z')
	}
	for part(rng.Start.Byte - 1) {
		rng.Start.Byte--
		rng.Start.Column--
	}
	for part(rng.End.Byte) {
		rng.End.Byte++
		rng.End.Column++
	}
	return rng
}

func lowerFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToLower(s[:1]) + s[1:]
}
