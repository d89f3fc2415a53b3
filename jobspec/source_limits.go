package jobspec

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/sheaf"
)

// isJSON distinguishes JSON from HCL, which cannot begin with a brace.
func isJSON(data []byte) bool {
	return bytes.HasPrefix(bytes.TrimLeft(data, " \t\r\n"), []byte{'{'})
}

// normalize rejects invalid text, removes a byte order mark and converts line endings to \n. JSON may have up to
// maxJSON bytes.
func normalize(name string, data []byte, maxJSON int) ([]byte, Diagnostics) {
	data = textfile.Decode(data)
	limit, kind := MaxSource, "the jobspec"
	if isJSON(data) {
		limit, kind = maxJSON, "the job"
	}
	reject := func(p *sheaf.Error) ([]byte, Diagnostics) {
		return nil, Diagnostics{{File: name, Problem: p}}
	}
	if len(data) > maxJSON || len(data)-base64LiteralBytes(data) > limit {
		return reject(sheaf.TooLarge.Errorf("%s is %s bytes long", kind, humanize.Comma(int64(len(data)))).
			WithLimit(humanize.Comma(int64(limit)) + " bytes").WithHint("name many files by a glob instead of listing them"))
	}
	if len(bytes.TrimSpace(data)) == 0 {
		return reject(sheaf.Invalid.New(kind + " is empty").WithHint("begin with job \"NAME\" { … }; `agent job init` writes an example"))
	}
	if i := bytes.IndexByte(data, 0); i >= 0 {
		return nil, Diagnostics{diagnosticAt(name, data, i, i+1, sheaf.Invalid.New("a jobspec cannot contain a NUL byte").
			WithHint("save the file as UTF-8 text"))}
	}
	if !utf8.Valid(data) {
		i := indexInvalidUTF8(data)
		return nil, Diagnostics{diagnosticAt(name, data, i, i+1, sheaf.Invalid.Errorf("byte 0x%02x is not valid UTF-8", data[i]).
			WithHint("save the file as UTF-8 text"))}
	}
	if isJSON(data) {
		return data, nil
	}
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	if !bytes.Contains(bytes.TrimSpace(data), []byte("\n")) { // otherwise a CR may be part of a heredoc
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	return data, nil
}

func indexInvalidUTF8(data []byte) int {
	for i := 0; i < len(data); {
		r, n := utf8.DecodeRune(data[i:])
		if r == utf8.RuneError && n == 1 {
			return i
		}
		i += n
	}
	return len(data)
}

// bracketFrame is an open bracket, or the body of a file.
type bracketFrame struct {
	open      hclsyntax.TokenType
	loops     int // `for` in this bracket, and in its open template directives
	branches  int // open template `if` directives
	operators int // since the last comma or, in a body, since the start of the line
}

// checkComplexity rejects HCL that would make the parser or the evaluator exceed limits on recursion or work. It uses the
// parser's own lexer, which is not recursive, so both see the same brackets. It first applies [checkHeredocs] to those tokens.
func checkComplexity(name string, src []byte) Diagnostics {
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	if ds := checkHeredocs(name, src, tokens); len(ds) > 0 {
		return ds
	}
	return checkTokens(name, src, tokens, math.MaxInt) // the evaluation has limits of its own
}

// maxLoopBytes limits the text of all for-expressions in a file that is no jobspec. Its square bounds their work, if the text of an
// inner one counts nestedLoopWeight times.
const maxLoopBytes, nestedLoopWeight = 4096, 16

// CheckLimits returns an error if any file in HCL exceeds a jobspec's limits of size and nesting. The parser of HCL has none.
func CheckLimits(name string, src []byte) error {
	if len(src) > MaxSource {
		return sheaf.TooLarge.Errorf("%s is %s bytes long", name, humanize.Comma(int64(len(src)))).
			WithLimit(humanize.Comma(MaxSource) + " bytes").WithHint("divide it into several files")
	}
	tokens, _ := hclsyntax.LexConfig(src, name, hcl.InitialPos)
	if ds := checkTokens(name, src, tokens, maxLoopBytes); len(ds) > 0 {
		return sheaf.Invalid.New(ds[0].Error()) // without the remedy, which is for jobspecs
	}
	return nil
}

func checkTokens(name string, src []byte, tokens hclsyntax.Tokens, loopBytes int) Diagnostics {
	reject := func(t hclsyntax.Token, msg, limit, hint string) Diagnostics {
		return Diagnostics{diagnosticAt(name, src, t.Range.Start.Byte, t.Range.End.Byte,
			sheaf.Invalid.New(msg).WithLimit(limit).WithHint(hint))}
	}
	stack := []bracketFrame{{}}
	tooLong := func(t hclsyntax.Token) Diagnostics {
		return reject(t, "the expression has too many operators", strconv.Itoa(maxOperators), "split it over several locals")
	}
	for i, t := range tokens {
		if _, loops := nestingDepth(stack); loops > 0 {
			if loopBytes -= len(t.Bytes) * max(1, (loops-1)*nestedLoopWeight); loopBytes < 0 {
				return reject(t, "the for-expressions are too long", humanize.Comma(maxLoopBytes)+" bytes", "write out the values")
			}
		}
		top := &stack[len(stack)-1]
		switch t.Type {
		case hclsyntax.TokenOBrace, hclsyntax.TokenOBrack, hclsyntax.TokenOParen, hclsyntax.TokenOQuote, hclsyntax.TokenOHeredoc,
			hclsyntax.TokenTemplateInterp, hclsyntax.TokenTemplateControl:
			f := bracketFrame{open: t.Type}
			switch word := nextWord(tokens, i); {
			case t.Type == hclsyntax.TokenTemplateControl:
				top.directive(word)
			case (t.Type == hclsyntax.TokenOBrace || t.Type == hclsyntax.TokenOBrack) && word == "for":
				f.loops = 1
			}
			top.operators++
			if top.operators > maxOperators {
				return tooLong(t)
			}
			stack = append(stack, f)
			depth, loops := nestingDepth(stack)
			if depth > maxNesting {
				return reject(t, "brackets are nested too deeply", strconv.Itoa(maxNesting), "give inner parts names in a locals block")
			}
			if loops > maxFor {
				return reject(t, "for-expressions are nested too deeply", strconv.Itoa(maxFor),
					"each level multiplies the work; give inner lists names in a locals block")
			}
		case hclsyntax.TokenCBrace, hclsyntax.TokenCBrack, hclsyntax.TokenCParen, hclsyntax.TokenCQuote, hclsyntax.TokenCHeredoc,
			hclsyntax.TokenTemplateSeqEnd:
			if len(stack) > 1 {
				stack = stack[:len(stack)-1]
			}
		case hclsyntax.TokenComma:
			top.operators = 0
		case hclsyntax.TokenNewline:
			if top.open == 0 || top.open == hclsyntax.TokenOBrace {
				top.operators = 0
			}
		case hclsyntax.TokenNumberLit:
			if decimalExponent(string(t.Bytes)) > maxExponent {
				return reject(t, fmt.Sprintf("number %s is out of range", t.Bytes), fmt.Sprintf("1e%d", maxExponent),
					"write a smaller exponent")
			}
		case hclsyntax.TokenIdent, hclsyntax.TokenEqual, hclsyntax.TokenColon, hclsyntax.TokenQuotedLit, hclsyntax.TokenStringLit,
			hclsyntax.TokenComment, hclsyntax.TokenFatArrow, hclsyntax.TokenEOF:
		default:
			top.operators++
			if top.operators > maxOperators {
				return tooLong(t)
			}
		}
	}
	return nil
}

// directive counts the for and if directives of a template, which nest without brackets.
func (f *bracketFrame) directive(word string) {
	switch word {
	case "for":
		f.loops++
	case "endfor":
		f.loops = max(0, f.loops-1)
	case "if":
		f.branches++
	case "endif":
		f.branches = max(0, f.branches-1)
	}
}

func nestingDepth(stack []bracketFrame) (depth, loops int) {
	depth = len(stack) - 1
	for _, f := range stack {
		loops += f.loops
		depth += f.branches
	}
	return depth, loops
}

// nextWord returns the identifier after token i, skipping line ends and comments.
func nextWord(tokens hclsyntax.Tokens, i int) string {
	for _, t := range tokens[i+1:] {
		switch t.Type {
		case hclsyntax.TokenNewline, hclsyntax.TokenComment:
		case hclsyntax.TokenIdent:
			return string(t.Bytes)
		default:
			return ""
		}
	}
	return ""
}

// decimalExponent returns the decimal exponent of a number literal, including the digits before it; MaxInt if it is
// unreadable.
func decimalExponent(lit string) int {
	digits, exp, ok := strings.Cut(strings.ToLower(lit), "e")
	n := len(digits)
	if ok {
		e, err := strconv.Atoi(exp)
		if err != nil {
			return int(^uint(0) >> 1)
		}
		n += max(e, -e)
	}
	return n - 1
}

// checkVariables limits the size of the variables set from outside, and checks that they are text.
func checkVariables(opts Options) Diagnostics {
	var ds Diagnostics
	total := 0
	check := func(origin, value string) {
		total += len(value)
		if !utf8.ValidString(value) || strings.IndexByte(value, 0) >= 0 {
			ds = append(ds, Diagnostic{File: origin, Problem: sheaf.Invalid.New("the value is not text").
				WithHint("give it in UTF-8, without NUL")})
		}
	}
	for name, value := range opts.Vars {
		check("-var "+name, value)
	}
	for _, e := range opts.Env {
		name, value, _ := strings.Cut(e, "=")
		check(name, value)
	}
	if total > maxVariables {
		ds = append(ds, Diagnostic{File: "-var", Problem: sheaf.TooLarge.New("the values of variables are too large").
			WithLimit(humanize.Comma(maxVariables) + " bytes")})
	}
	return ds
}
