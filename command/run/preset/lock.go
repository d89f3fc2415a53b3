package preset

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/sheaf-run/agent/sheaf"
)

// Nodes install with --frozen, which ignores changed requirements. With --locked, uv would resolve again on a node that has a mirror,
// and would need the project's other directories. So the requirements are compared here with the copy that a lock file has of them.
// Markers are not, because uv rewrites them. Files that cannot be parsed are left to uv, which reports them.

// lockCheckTimeout limits the check by this machine's uv, which takes milliseconds unless it builds a package.
const lockCheckTimeout = 30 * time.Second

// lockFile is the part of uv.lock that records what was locked.
type lockFile struct {
	Manifest struct{ Requirements, Constraints, Overrides []requirement }
	Package  []struct {
		Source       struct{ Virtual, Editable, Directory string }
		Dependencies []any
		Metadata     *struct {
			Dist   []requirement            `toml:"requires-dist"`
			Groups map[string][]requirement `toml:"requires-dev"`
		}
	}
}

// requirement is a requirement as a lock file has it.
type requirement struct {
	Name, Specifier, Marker                      string
	Extras                                       []string
	URL, Git, Path, Directory, Editable, Virtual string
}

// location returns where the package comes from, or "" for an index.
func (r requirement) location() string {
	return cmp.Or(r.URL, r.Git, r.Path, r.Directory, r.Editable, r.Virtual)
}

// declaration is pyproject.toml, or the header of a script.
type declaration struct {
	Dependencies []string // of a script
	Project      struct {
		Name                  string
		Dependencies, Dynamic []string
		Optional              map[string][]string `toml:"optional-dependencies"`
	}
	Groups map[string][]any `toml:"dependency-groups"`
	Tool   struct {
		UV struct {
			Dev         []string `toml:"dev-dependencies"`
			Constraints []string `toml:"constraint-dependencies"`
			Overrides   []string `toml:"override-dependencies"`
			Sources     map[string]any
		}
	}
}

// checkProjectLock returns an error if uv.lock was written for other requirements than the project and its local packages have.
func (p *Preset) checkProjectLock(text string) error {
	var lock lockFile
	var root declaration
	if !decode(text, &lock) || !p.decodeFile("pyproject.toml", &root) {
		return nil
	}
	file, changed := "pyproject.toml", root.changedSetting(&lock)
	for _, pkg := range lock.Package {
		var d declaration
		dir := cmp.Or(pkg.Source.Virtual, pkg.Source.Editable, pkg.Source.Directory)
		name := path.Join(dir, "pyproject.toml")
		if changed != "" || dir == "" || !p.decodeFile(name, &d) || d.Project.Name == "" ||
			pkg.Metadata == nil && len(pkg.Dependencies) > 0 { // early versions of uv recorded nothing
			continue
		}
		var dist []requirement
		var groups map[string][]requirement
		if pkg.Metadata != nil {
			dist, groups = pkg.Metadata.Dist, pkg.Metadata.Groups
		}
		file, changed = name, d.changedDependency(dist)
		if changed == "" && dir == "." {
			changed = d.changedGroup(groups)
		}
	}
	return p.outdated("uv.lock", file, changed)
}

// checkScriptLock is like checkProjectLock, for the lock file of a script.
func (p *Preset) checkScriptLock(script, header string) error {
	var lock lockFile
	var d declaration
	script = relativeTo(p.dir, script)
	if !p.decodeFile(script+".lock", &lock) || !decode(headerPrefix.ReplaceAllString(header, ""), &d) {
		return nil
	}
	changed := cmp.Or(d.changed(d.Dependencies, lock.Manifest.Requirements), d.changedSetting(&lock))
	return p.outdated(script+".lock", script, changed, "--script", script)
}

// outdated returns the error for a changed requirement, if there is one. If this machine has uv, that may overrule the comparison, or
// find another change. That only sets Stale, because uv may also fail for lack of a network or an interpreter.
func (p *Preset) outdated(lock, file, changed string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), lockCheckTimeout)
	defer cancel()
	check := exec.CommandContext(ctx, "uv", append([]string{"lock", "--check", "--offline"}, args...)...)
	check.Dir = p.dir
	if err := check.Run(); err == nil || changed == "" {
		p.Stale = err != nil && check.Err == nil
		return nil
	}
	return sheaf.Invalid.Errorf("%s is out of date: the requirement of %q in %s has changed", lock, changed, file).
		WithHint("run: " + shellWords(append([]string{"uv", "lock"}, args...)))
}

func decode(text string, v any) bool { return toml.Unmarshal([]byte(text), v) == nil }

func (p *Preset) decodeFile(name string, v any) bool {
	text, err := p.read(name)
	return err == nil && decode(text, v)
}

// relativeTo returns a path relative to dir, if it can.
func relativeTo(dir, name string) string {
	if relative, err := filepath.Rel(dir, name); err == nil {
		return relative
	}
	return name
}

// changedSetting returns the name of a package whose constraint or override has changed, or "".
func (d *declaration) changedSetting(lock *lockFile) string {
	return cmp.Or(d.changed(d.Tool.UV.Constraints, lock.Manifest.Constraints), d.changed(d.Tool.UV.Overrides, lock.Manifest.Overrides))
}

// changedDependency is like changedSetting, for the dependencies of a project.
func (d *declaration) changedDependency(locked []requirement) string {
	if slices.Contains(d.Project.Dynamic, "dependencies") || slices.Contains(d.Project.Dynamic, "optional-dependencies") {
		return ""
	}
	for _, line := range d.Project.Dependencies { // it may have been optional
		if r := parseRequirement(line); r.Marker == "" && !slices.ContainsFunc(locked, func(l requirement) bool {
			return l.Name == r.Name && (!strings.Contains(l.Marker, "extra ==") || d.source(r.Name) != nil)
		}) {
			return r.Name
		}
	}
	return d.changed(slices.Concat(append(slices.Collect(maps.Values(d.Project.Optional)), d.Project.Dependencies)...), locked)
}

// changedGroup is like changedSetting, for the dependency groups of a project.
func (d *declaration) changedGroup(locked map[string][]requirement) string {
	groups := map[string][]any{}
	for name, entries := range d.Groups {
		groups[normalName(name)] = entries
	}
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(groups)), slices.Sorted(maps.Keys(locked)), []string{"dev"}) {
		var lines []string
		if name == "dev" {
			lines = slices.Clone(d.Tool.UV.Dev)
		}
		for i, included := 0, []string{name}; i < len(included); i++ {
			for _, entry := range groups[included[i]] {
				table, _ := entry.(map[string]any)
				if line, ok := entry.(string); ok {
					lines = append(lines, line)
				} else if other, ok := table["include-group"].(string); ok && !slices.Contains(included, normalName(other)) {
					included = append(included, normalName(other))
				}
			}
		}
		if changed := d.changed(lines, locked[name]); changed != "" {
			return changed
		}
	}
	return ""
}

// changed returns the name of a package that a list of requirements and its locked form require differently, or "".
func (d *declaration) changed(lines []string, locked []requirement) string {
	locations := map[string]string{}
	for _, r := range locked {
		locations[r.Name] += r.location()
	}
	const inLock, inList = 1, 2
	found := map[[2]string]int{}
	note := func(r requirement, where int) {
		if locations[r.Name] != "" { // uv drops the versions of such a package
			r.Specifier = ""
		}
		if r.Name != normalName(d.Project.Name) { // some versions of uv expand a project's references to its own extras
			versions := normalList(strings.Split(r.Specifier, ","), normalClause)
			found[[2]string{r.Name, normalList(r.Extras, normalName) + " " + versions}] |= where
		}
	}
	for _, r := range locked {
		note(r, inLock)
	}
	for _, line := range lines {
		r := parseRequirement(line)
		for _, pin := range d.pins(r) {
			if !strings.Contains(unescape(locations[r.Name]), unescape(pin)) {
				return r.Name
			}
		}
		note(r, inList)
	}
	var names []string
	for key, where := range found {
		if where != inLock|inList {
			names = append(names, key[0])
		}
	}
	slices.Sort(names)
	return cmp.Or(names...)
}

// source returns the entry of tool.uv.sources for a package, or nil.
func (d *declaration) source(name string) any {
	for key, source := range d.Tool.UV.Sources {
		if normalName(key) == name {
			return source
		}
	}
	return nil
}

// pins returns strings that the locked location of a package has, however uv spells it: names of files, repositories and revisions.
func (d *declaration) pins(r requirement) (pins []string) {
	source, _ := d.source(r.Name).(map[string]any)
	location, _, _ := strings.Cut(r.URL, "#")
	values := []any{location}
	if source != nil {
		values = []any{source["path"], source["url"], source["git"], source["rev"], source["tag"], source["branch"]}
	}
	for _, v := range values {
		s, _ := v.(string)
		for pin := range strings.SplitSeq(path.Base(filepath.ToSlash(s)), "@") {
			pin = strings.TrimSuffix(pin, ".git")
			if strings.Trim(pin, ".") != "" && !strings.Contains(pin, "$") {
				pins = append(pins, pin)
			}
		}
	}
	return pins
}

func unescape(s string) string {
	if decoded, err := url.PathUnescape(s); err == nil {
		return decoded
	}
	return s
}

var (
	// headerPrefix matches what makes the lines of a script's header comments, and its first and last line.
	headerPrefix = regexp.MustCompile(`(?m)^#( ///.*| )?`)
	// requirementParts matches any string. It splits a requirement of PEP 508 into name, extras, URL, versions and marker.
	requirementParts = regexp.MustCompile(`(?s)^\s*([\w.-]*)\s*(?:\[([^\]]*)\])?\s*(?:@\s*(\S*[^\s;]))?([^;]*);?(.*)`)
	nameSeparator    = regexp.MustCompile(`[-_.]+`)
	// clauseParts matches any string. It splits a clause such as ">=1.0rc1" into operator, release and the rest.
	clauseParts = regexp.MustCompile(`(?s)^[\s(]*([<>=!~]*)\s*v?([\d.]*)(.*)`)
	versionPart = regexp.MustCompile(`[a-z]+|\d+|\*`)
	// versionWords has the normal forms of PEP 440. "1-2" means "1.post2".
	versionWords = map[string]string{"alpha": "a", "beta": "b", "c": "rc", "pre": "rc", "preview": "rc", "post": "-", "rev": "-", "r": "-"}
)

func parseRequirement(line string) requirement {
	m := requirementParts.FindStringSubmatch(line)
	return requirement{Name: normalName(m[1]), Extras: strings.Split(m[2], ","), URL: m[3], Specifier: m[4], Marker: m[5]}
}

func normalName(name string) string {
	return nameSeparator.ReplaceAllString(strings.ToLower(strings.TrimSpace(name)), "-")
}

// normalList returns a string that is equal for lists with the same normal forms.
func normalList(list []string, normal func(string) string) string {
	set := map[string]bool{"": true}
	for _, s := range list {
		set[normal(s)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(set)), ",")
}

// normalClause returns a string that is equal for the spellings of a clause. Like uv, it ignores trailing zeros.
func normalClause(clause string) string {
	m := clauseParts.FindStringSubmatch(strings.ToLower(clause))
	normal := m[1]
	for _, number := range versionPart.FindAllString(m[2], -1) {
		normal += strings.TrimLeft(number, "0") + "."
	}
	normal = strings.TrimRight(normal, ".")
	for _, part := range versionPart.FindAllString(m[3], -1) {
		part = strings.TrimLeft(cmp.Or(versionWords[part], part), "0-")
		if part != "" {
			normal += " " + part
		}
	}
	return normal
}
