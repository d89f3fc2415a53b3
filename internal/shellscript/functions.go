package shellscript

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

var functionName = regexp.MustCompile(`\w[\w.:-]*`)

// ExportedFunctions returns the variables with this process's exported functions of bash that texts name, directly or not.
func ExportedFunctions(texts []string) map[string]string {
	found := map[string]string{}
	for texts = slices.Clip(texts); len(texts) > 0; texts = texts[1:] {
		for _, name := range functionName.FindAllString(texts[0], -1) {
			name = "BASH_FUNC_" + name + "%%"
			if body := os.Getenv(name); body != "" && found[name] == "" {
				found[name], texts = body, append(texts, body)
			}
		}
	}
	return found
}

// CallsFunction reports whether variable has an exported function, and a script seems to call it without defining it.
func CallsFunction(script, variable string) bool {
	name, isFunction := strings.CutPrefix(strings.TrimSuffix(variable, "%%"), "BASH_FUNC_")
	if !isFunction || !strings.Contains(script, name) {
		return false
	}
	name = regexp.QuoteMeta(name)
	const start = "(?m)(^|[;|&(`!{]|\\b(if|then|else|do|while|until|time) )[ \t]*"
	return regexp.MustCompile(start+name+"([;|&)`]|[ \t]+[^= \t]|[ \t]*$)").MatchString(script) &&
		!regexp.MustCompile(`\bfunction +`+name+`\b|\b`+name+` *\(\)`).MatchString(script)
}
