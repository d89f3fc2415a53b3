package glob

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// In the normal form of a glob, a class has only characters and ranges, and escapes all that is special elsewhere. All braces have
// alternatives. So later steps only need to skip what follows a backslash.

// rangeBraces matches what a shell counts through.
var rangeBraces = lazy.Regexp(`^\{(-?\d+\.\.-?\d+|[a-zA-Z]\.\.[a-zA-Z])(\.\.-?\d+)?\}$`)

// mixedCaseRange matches a range that would count through the brackets and the backslash, which lie between Z and a.
var mixedCaseRange = lazy.Regexp(`^\{([a-z]\.\.[A-Z]|[A-Z]\.\.[a-z])(\.\.-?\d+)?\}$`)

// namedClasses spells out the classes of POSIX, for ASCII.
var namedClasses = map[string]string{
	"[:digit:]": "0-9", "[:upper:]": "A-Z", "[:lower:]": "a-z", "[:alpha:]": "A-Za-z", "[:alnum:]": "0-9A-Za-z", "[:word:]": "0-9A-Za-z_",
	"[:xdigit:]": "0-9A-Fa-f", "[:blank:]": " \t", "[:space:]": " \t-\r", "[:punct:]": "\\!-.:-@\\[-`\\{-~", "[:graph:]": "\\!-~",
	"[:print:]": " -~", "[:cntrl:]": "\x01-\x1f\x7f", "[:ascii:]": "\x01-\x7f",
}

// scanner writes the normal form of a glob.
type scanner struct {
	text      string
	isLenient bool // as a shell is: what has no meaning is literal

	out        []string // a string for each character or class
	open       []brace
	isExtended bool
}

// brace is one that is not closed yet.
type brace struct {
	inText, inOut int
	hasComma      bool
}

func normalize(text string) (string, error) { return (&scanner{text: text}).scan() }

// IsExtended reports whether a glob has a range, a named class or a class that begins with ], which doublestar reads otherwise.
func IsExtended(text string) bool {
	s := &scanner{text: text}
	_, err := s.scan()
	return err == nil && s.isExtended
}

// FromShell returns the glob for a word of a command line. A shell takes brackets without a partner and braces without alternatives
// literally, and ** within a name for *. Its final ** matches only what is below a directory.
func FromShell(word string) (string, error) {
	normal, err := (&scanner{text: word, isLenient: true}).scan()
	if err != nil {
		return "", err
	}
	parts := cutSegments(normal)
	for i, part := range parts {
		if part != "**" && !strings.Contains(part, "/") {
			parts[i] = collapseStars(part)
		}
	}
	if parts[len(parts)-1] == "**" {
		parts = append(parts, "*")
	}
	return strings.Join(parts, "/"), nil
}

func (s *scanner) scan() (string, error) {
	for i := 0; i < len(s.text); {
		token, size, err := s.next(i)
		if err != nil {
			return "", err
		}
		s.out, i = append(s.out, token), i+size
	}
	if len(s.open) > 0 && !s.isLenient {
		return "", invalid(s.text, "has a { that is not closed", `close it, or write "\\{" for the character itself`)
	}
	for _, b := range s.open {
		s.out[b.inOut] = `\{`
	}
	return strings.Join(s.out, ""), nil
}

// next returns the normal form of what begins at i, and its size in the text.
func (s *scanner) next(i int) (token string, size int, err error) {
	rest := s.text[i:]
	switch {
	case rest == `\`:
		return s.literal(rest, "ends in a backslash", `write "\\\\" for a backslash itself`)
	case strings.HasPrefix(rest, `\/`) && !s.isLenient:
		return "", 0, invalid(s.text, "escapes a slash", "no name contains a slash: leave the backslash out")
	case strings.HasPrefix(rest, `\/`):
		return "/", 2, nil
	case rest[0] == '\\':
		return rest[:2], 2, nil
	case rest[0] == '[':
		return s.class(rest)
	case rest[0] == '{':
		s.open = append(s.open, brace{inText: i, inOut: len(s.out)})
	case rest[0] == '}':
		return s.closeBrace(i)
	case len(s.open) == 0:
	case rest[0] == ',':
		s.open[len(s.open)-1].hasComma = true
	case strings.HasPrefix(rest, "**") && !s.isLenient:
		return "", 0, invalid(s.text, "has a ** inside braces", "write the alternatives as globs of their own, or move ** out")
	}
	return rest[:1], 1, nil
}

// literal handles a special character without a meaning, with which rest begins.
func (s *scanner) literal(rest, problem, hint string) (token string, size int, err error) {
	if !s.isLenient {
		return "", 0, invalid(s.text, problem, hint)
	}
	return `\` + rest[:1], 1, nil
}

func (s *scanner) closeBrace(i int) (token string, size int, err error) {
	if len(s.open) == 0 {
		return s.literal("}", "closes a } that no { opened", `write "\\}" for the character itself`)
	}
	b := s.open[len(s.open)-1]
	s.open = s.open[:len(s.open)-1]
	switch {
	case b.hasComma:
	case mixedCaseRange.MatchString(s.text[b.inText : i+1]):
		return "", 0, invalid(s.text, "has a range that mixes capital and small letters", "write both ranges, as in {{A..Z},{a..z}}")
	case rangeBraces.MatchString(s.text[b.inText : i+1]):
		s.isExtended = true
	case s.isLenient:
		s.out[b.inOut] = `\{`
		return `\}`, 1, nil
	default: // a list of one, as join gives it
		s.out[b.inOut] = ""
		return "", 1, nil
	}
	return "}", 1, nil
}

// class returns the normal form of the character class with which text begins.
func (s *scanner) class(text string) (token string, size int, err error) {
	token, rest := "[", text[1:]
	if strings.HasPrefix(rest, "!") || strings.HasPrefix(rest, "^") {
		token, rest = "[!", rest[1:]
	}
	if strings.HasPrefix(rest, "]") && !strings.Contains(rest[1:], "]") {
		return s.literal(text, "has an empty class []", "put characters into it")
	}
	for first, isExtended := len(token), strings.HasPrefix(rest, "]"); rest != "" && (rest[0] != '/' || !s.isLenient); {
		if rest[0] == ']' && len(token) > first {
			s.isExtended = s.isExtended || isExtended
			return token + "]", len(text) - len(rest) + 1, nil
		}
		if name := rest[:strings.Index(rest, ":]")+1] + "]"; namedClasses[name] != "" {
			token, rest, isExtended = token+namedClasses[name], rest[len(name):], true
			continue
		}
		var low, high rune
		low, rest = cutClassRune(rest)
		token += escapeInClass(low)
		if len(rest) > 1 && rest[0] == '-' && rest[1] != ']' {
			if high, rest = cutClassRune(rest[1:]); high < low {
				return "", 0, invalid(s.text, fmt.Sprintf("has the range %c-%c, which is empty", low, high), "write the lower end first")
			}
			token += "-" + escapeInClass(high)
		}
	}
	return s.literal(text, "has a [ that is not closed", `close it, or write "\\[" for the character itself`)
}

// cutClassRune cuts one character from a class, escaped or not.
func cutClassRune(class string) (r rune, rest string) {
	if len(class) > 1 && class[0] == '\\' {
		class = class[1:]
	}
	r, size := utf8.DecodeRuneInString(class)
	return r, class[size:]
}

func escapeInClass(r rune) string {
	if strings.ContainsRune(`\[]{},*/-!^`, r) {
		return `\` + string(r)
	}
	return string(r)
}
