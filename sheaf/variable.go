package sheaf

import (
	"strings"
	"unicode"
)

// VariableName converts a name for use in an environment variable: upper case, with '_' for everything but letters and digits.
func VariableName(name string) string { return variableName(name, unicode.MaxRune) }

// ParameterVariable returns the environment variable that holds the value of a parameter. Unlike [VariableName], it also replaces
// letters outside ASCII.
func ParameterVariable(name string) string {
	return "SHEAF_PARAM_" + variableName(name, unicode.MaxASCII)
}

// variableName converts letters and digits to upper case. It replaces other characters, and results above maxRune, with '_'.
func variableName(name string, maxRune rune) string {
	return strings.Map(func(r rune) rune {
		if upper := unicode.ToUpper(r); upper <= maxRune && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
			return upper
		}
		return '_'
	}, name)
}
