package scriptscan

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var (
	// pathWord matches what may be a file's name in a script: a word, or a quoted string with spaces.
	pathWord = lazy.Regexp(`[^\s;|&()<>'"=:,{}\x60]+|"[^"\n]* [^"\n]*"|'[^'\n]* [^'\n]*'`)
	// pathSuffix matches a path after an expansion, as in $(dirname "$0")/a.sh and $PWD/a.sh.
	pathSuffix = lazy.Regexp(`(?:[)}\x60]|\$\w+)"?/([^\s;|&()<>'"=:,{}\x60]+)`)
	// shortOptions matches the letters that a path may be attached to, as in -fa.awk.
	shortOptions = lazy.Regexp(`^-[A-Za-z]{1,8}`)
	// moduleOption matches the module that Python runs.
	moduleOption = lazy.Regexp(`(?:^|\s)-m\s+([\w.]+)`)
)

var unquote = strings.NewReplacer(`"`, " ", "'", " ")

// NamedPaths returns the paths that a script in dir may refer to, as files or as Python modules.
func NamedPaths(dir, text string) []string {
	var words []string
	for _, match := range pathWord.FindAllString(text, -1) {
		inner := strings.Trim(match, `"'`)
		words = append(append(words, inner), pathWord.FindAllString(inner, -1)...)
		words = append(words, strings.Fields(unquote.Replace(inner))...) // quotes within quotes may pair up in another way
		for i := 2; i <= len(shortOptions.FindString(inner)); i++ {
			words = append(words, inner[i:])
		}
	}
	for _, m := range pathSuffix.FindAllStringSubmatch(text, -1) {
		words = append(words, m[1])
	}
	imports := MentionedImports(text)
	for _, m := range moduleOption.FindAllStringSubmatch(text, -1) {
		imports = append(imports, Import{Module: m[1]})
	}
	for _, i := range imports {
		words = append(words, i.Files(".", ".")...)
	}
	var paths []string
	for _, word := range words {
		if !path.IsAbs(word) {
			paths = append(paths, path.Clean(word), path.Join(dir, word))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}
