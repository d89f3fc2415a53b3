package jobspec

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// heredocOpening matches the opening of a heredoc as a shell accepts it. It captures the operator and the marker.
var heredocOpening = lazy.Regexp(`^(<<-?)[ \t]*['"\\]?(\pL[\pL\pN_-]*)?`)

// checkHeredocs rejects the first heredoc whose opening HCL does not recognize. The parser would read its text as HCL, and report
// errors in each line.
func checkHeredocs(name string, src []byte, tokens hclsyntax.Tokens) Diagnostics {
	for i := 1; i < len(tokens); i++ {
		if tokens[i].Type != hclsyntax.TokenLessThan || !precedesValue(tokens[i-1]) {
			continue
		}
		start := tokens[i].Range.Start.Byte
		line, _, _ := bytes.Cut(src[start:], []byte("\n"))
		text := string(line)
		match := heredocOpening.FindStringSubmatch(text)
		if match == nil {
			continue // a single <
		}
		opening := match[1] + cmp.Or(match[2], heredocDelimiter)
		problem := sheaf.Invalid.Errorf("%s does not begin a heredoc", quoted(text))
		if text != opening && strings.TrimSpace(text) == opening {
			problem = sheaf.Invalid.Errorf("a space follows %s", opening)
		}
		problem = problem.WithHintf("write %s, and end the line there", opening)
		return Diagnostics{diagnosticAt(name, src, start, start+len(text), problem)}
	}
	return nil
}

// precedesValue reports whether a value may begin after a token.
func precedesValue(t hclsyntax.Token) bool {
	switch t.Type {
	case hclsyntax.TokenEqual, hclsyntax.TokenColon, hclsyntax.TokenQuestion, hclsyntax.TokenComma, hclsyntax.TokenOParen,
		hclsyntax.TokenOBrack, hclsyntax.TokenNewline:
		return true
	}
	return false
}
