package scriptscan

import (
	"path"
	"regexp"
	"strconv"
	"strings"
)

// literalPath matches a string without escapes, and captures its content.
const literalPath = `["']([^"'\\\s]*)["']`

var (
	// ownParent matches a directory above the script's own file.
	ownParent = regexp.MustCompile(`(?:\w+\.)?Path\(__file__\)(?:\.(?:resolve|absolute)\(\))?(?:\.parent\b|\.parents\[\d\])+|` +
		`(?:[\w.]*dirname\()+(?:[\w.]*(?:abs|real)path\()?__file__\)+|\b__dirname\b`)
	parentIndex = regexp.MustCompile(`\[(\d)\]`)
	homeDir     = regexp.MustCompile(`(?:\w+\.)*\b(?:home(?:dir)?\(\)|env\.HOME\b|expanduser\(["']~["']\)|\w+[(\[]["']HOME["'][)\]])`)
	// homeInString matches the home at the beginning of a string of Perl, Ruby or JavaScript.
	homeInString = regexp.MustCompile(`(?:\$ENV\{["']?HOME["']?\}|[#$]\{"~"\})/`)
	workDir      = regexp.MustCompile(`(?:\w+\.)?\bPath(?:\.cwd)?\(\)|\bos\.getcwd\(\)`)
	// joins are applied in turn. Each match gets shorter.
	joins = []struct {
		from *regexp.Regexp
		to   string
	}{
		{regexp.MustCompile(`(\b(?:Path|join|joinpath|resolve|file\.path)\(\s*(?:[\w.()]+,\s*)?)` +
			literalPath + `\s*,\s*` + literalPath), `$1"$2/$3"`},
		{regexp.MustCompile(literalPath + `\.joinpath\(` + literalPath + `\)`), `"$1/$2"`},
		{regexp.MustCompile(literalPath + `\s*\+\s*` + literalPath), `"$1$2"`},
		{regexp.MustCompile(`(?:\w+\.)?\bPath\(` + literalPath + `\)`), `"$1"`},
		{regexp.MustCompile(literalPath + `\s*/\s*` + literalPath), `"$1/$2"`},
	}
	quotedPath = regexp.MustCompile(`"[^"'\s]*/[^"'\s]*"`)
)

// JoinPaths returns the text of a script in dir with one string for each path that it joins from literal parts, such as "conf/a" for
// Path(__file__).parent / "conf" / "a". The home directory is "~", and the working directory ".".
func JoinPaths(text, dir string) string {
	joined := ownParent.ReplaceAllStringFunc(text, func(s string) string {
		up := strings.Count(s, "dirname") + strings.Count(s, ".parent") - 1
		for _, m := range parentIndex.FindAllStringSubmatch(s, -1) {
			n, _ := strconv.Atoi(m[1]) // a digit
			up += n
		}
		closed := max(strings.Count(s, ")")-strings.Count(s, "("), 0) // those of the calls around it
		return `"` + path.Join(dir, strings.Repeat("../", up)) + `"` + strings.Repeat(")", closed)
	})
	joined = workDir.ReplaceAllLiteralString(homeDir.ReplaceAllLiteralString(joined, `"~"`), `"."`)
	joined = homeInString.ReplaceAllLiteralString(joined, "~/")
	for before := ""; before != joined; {
		before = joined
		for _, join := range joins {
			joined = join.from.ReplaceAllString(joined, join.to)
		}
	}
	if joined == text {
		return text
	}
	return quotedPath.ReplaceAllStringFunc(joined, func(s string) string { return `"` + path.Clean(s[1:len(s)-1]) + `"` })
}
