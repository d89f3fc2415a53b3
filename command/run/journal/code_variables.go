package journal

import (
	"crypto/sha256"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/envvar"
)

// inheritedPrefix precedes the name of an inherited variable that the command spells out.
const inheritedPrefix = "\x00$"

var (
	variableUse = regexp.MustCompile(`\$\{?([A-Za-z_]\w*)`)
	// variableDir matches the start of a path such as "$O/res/$name".
	variableDir = regexp.MustCompile(`\$\{?(\w+)\}?"?(/[\w./-]*)`)
)

// scanInherited stamps the inherited variables that the command spells out, set or not, and describes those that have changed. One that the
// earlier run did not record has not changed. Those of a login only get a note.
func (j *Journal) scanInherited() (changes []string) {
	names := map[string]bool{} // false for those of a login
	add := func(text string) {
		for _, match := range variableUse.FindAllStringSubmatch(text, -1) {
			if _, known := names[match[1]]; !known && envvar.IsLogin(match[1]) {
				names[match[1]] = false
			}
		}
		for _, name := range envvar.Compared(text) {
			names[name] = true
		}
	}
	for _, text := range slices.AppendSeq(slices.Clone(j.opts.Code.Command), maps.Values(j.named.search.functions)) {
		add(text)
	}
	for item := 0; j.plan.Commands && item < j.plan.Items; item++ {
		add(j.plan.Name(item))
	}
	delete(names, countVariable) // see scanCount
	for _, assignment := range j.opts.Code.Env {
		delete(names, assignment[:strings.IndexAny(assignment+"=", " =")])
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		f := &codeFile{Path: inheritedPrefix + name, Role: roleVariable, Generated: true}
		if value, set := os.LookupEnv(name); set {
			sum := sha256.Sum256([]byte(value)) // it may be a secret
			f.Stamp.Content = xxh3.Hash(sum[:])
		}
		j.code = append(j.code, f)
		if old := j.earlier.code[f.Path]; old != nil && old.Stamp != f.Stamp {
			if names[name] {
				changes = append(changes, "$"+name+" is different")
			} else {
				j.doubtEarlier(loginVariable, name)
			}
		}
	}
	return append(changes, j.scanCount()...)
}
