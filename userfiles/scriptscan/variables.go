package scriptscan

import (
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// variableUse is how a script uses its environment.
type variableUse struct {
	read, quoted []string // sorted
	isComputed   bool     // it reads a variable whose name it computes
	// byGoal has what a Makefile reads only for a goal that it never builds by itself, such as clean.
	byGoal map[string][]string
}

var (
	// computedLookup matches the read of a variable by a name in another, as in os.environ.get(name) and ${!name}, or through an alias.
	computedLookup = lazy.Regexp(`(?:(?:\benviron|\bENV)\.(?:get|fetch)|(?i:getenv)|env::var)\(\s*[$&]?\w+\s*[,).[]|` +
		`(?:\benviron|process\.env|\bENV)[[{]\$?\w+[]}]\s*(?:[^=\s]|==|$)|\$\{!\w+[}:-]|` +
		`(?m:(?:\w *=|["'] +(?:not +)?in) *(?:os\.environ|process\.env) *(?:[;:)]|$))`)
	quotedName   = lazy.Regexp(`["']([A-Za-z_]\w*)["']`)
	makeVariable = lazy.Regexp(`(?:^|[^$])\$\(([A-Za-z_]\w*)[):]`)
)

func findVariables(text string, isShell, isMake bool) variableUse {
	code := WithoutComments(text)
	read := func(text string) []string {
		names := envvar.Read(text, isShell)
		if isMake {
			names = append(names, firstGroups(makeVariable(), text)...)
		}
		return names
	}
	use := variableUse{quoted: firstGroups(quotedName(), code), isComputed: computedLookup.MatchString(code), byGoal: map[string][]string{}}
	if isMake {
		for goal, recipe := range findSpareGoals(code) {
			use.byGoal[goal], code = read(recipe), strings.Replace(code, recipe, "", 1)
		}
	} else if isShell { // there // and " #" may be code
		code = text
	}
	use.read = slices.Sorted(slices.Values(read(code)))
	return use
}

var (
	makeRule = lazy.Regexp(`(?m)^([^\s.:=#][^:=\n]*):(?:[^=\n].*)?(?:\n\t.*)*`)
	phony    = lazy.Regexp(`(?m)^\.PHONY\b.*`)
	// computedGoal matches a call of make with an argument that only the task knows, and that ends in no extension.
	computedGoal = lazy.Regexp(`(?i)\bmake\b[^;|&]*(\}|\$[\w@*]+)["']?(\s|$)`)
	plainWord    = lazy.Regexp(`^[\w-]+$`)
)

// findSpareGoals returns the rules of a Makefile for plain words that it mentions nowhere else, except for the first rule.
func findSpareGoals(makefile string) map[string]string {
	rules, rest := map[string]string{}, phony.ReplaceAllString(makefile, "")
	for i, m := range makeRule.FindAllStringSubmatch(makefile, -1) {
		if goal := m[1]; i > 0 && plainWord.MatchString(goal) && envvar.Named(strings.Replace(rest, m[0], "", 1), []string{goal}) == "" {
			rules[goal] = m[0]
		}
	}
	return rules
}

// readsForGoal reports whether a Makefile reads a variable for a goal that other scripts may ask for.
func (s *Script) readsForGoal(name string, scripts []*Script) bool {
	for goal, names := range s.variables().byGoal {
		asks := func(other *Script) bool {
			return other != s && (envvar.Named(other.Text, []string{goal}) != "" || computedGoal.MatchString(other.Text))
		}
		if slices.Contains(names, name) && slices.ContainsFunc(scripts, asks) {
			return true
		}
	}
	return false
}

func firstGroups(pattern *regexp.Regexp, text string) (found []string) {
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func (s *Script) isAssigned(name string) bool {
	isAssigned, known := s.assigns[name]
	if !known {
		isAssigned = envvar.IsAssigned(s.Text, name) || s.isMake &&
			regexp.MustCompile(`(?m)^\s*((export|override)\s+)*`+regexp.QuoteMeta(name)+`\s*(:*|!)=`).MatchString(s.Text)
		s.assigns[name] = isAssigned
	}
	return isAssigned
}

// ReadVariables returns those of some variables that scripts take from their environment, and that none of them assigns. A quoted name
// counts only if one of them reads variables by computed names: any bare word would be in a third of all scripts.
func ReadVariables(scripts []*Script, names []string) (read []string) {
	if len(names) == 0 {
		return nil
	}
	isComputed := slices.ContainsFunc(scripts, func(s *Script) bool { return s.variables().isComputed })
	for _, name := range names {
		reads := func(s *Script) bool {
			_, isRead := slices.BinarySearch(s.variables().read, name)
			_, isQuoted := slices.BinarySearch(s.variables().quoted, name)
			return isRead || isQuoted && isComputed || s.readsForGoal(name, scripts)
		}
		if slices.ContainsFunc(scripts, reads) && !slices.ContainsFunc(scripts, func(s *Script) bool { return s.isAssigned(name) }) {
			read = append(read, name)
		}
	}
	return read
}
