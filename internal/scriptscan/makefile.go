package scriptscan

import (
	"path"
	"regexp"
	"strings"
)

var recipePrefix = regexp.MustCompile(`(?m)^([ \t]+)[-+@]+`)

// IsMakefile reports whether a file has recipes for make or just.
func IsMakefile(name string) bool {
	name = strings.ToLower(name)
	return strings.HasSuffix(name, "makefile") || strings.HasSuffix(name, "justfile") || ext(name) == ".mk" || ext(name) == ".just"
}

// DefaultMakefiles returns the files that a program reads its recipes from by default, if it is make or just.
func DefaultMakefiles(program string) []string {
	switch path.Base(program) {
	case "make", "gmake":
		return []string{"GNUmakefile", "makefile", "Makefile"}
	case "just":
		return []string{"justfile", "Justfile", ".justfile"}
	}
	return nil
}

// TrimRecipes returns the text of a makefile without the signs before its commands, as in @echo.
func TrimRecipes(text string) string { return recipePrefix.ReplaceAllString(text, "$1") }
