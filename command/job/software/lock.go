package software

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Nodes install with --frozen, which ignores changed requirements. With --locked, uv would resolve again on a node that has a mirror,
// and would need the project's other directories. So the requirements are compared here with the copy that a lock file has of them.
// Markers are not, because uv rewrites them. Files that cannot be parsed are left to uv, which reports them.

// lockCheckTimeout limits the check by this machine's uv, which takes milliseconds unless it builds a package.
const lockCheckTimeout = 30 * time.Second

// lockFile is the part of uv.lock that records what was locked.
type lockFile struct {
	Manifest struct{ Requirements, Constraints, Overrides []requirement }
	Package  []lockedPackage
}

type lockedPackage struct {
	Source       struct{ Virtual, Editable, Directory string }
	Dependencies []any
	Metadata     *lockedMetadata
}

type lockedMetadata struct {
	Dist   []requirement            `toml:"requires-dist"`
	Groups map[string][]requirement `toml:"requires-dev"`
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
	for i := 0; changed == "" && i < len(lock.Package); i++ {
		file, changed = p.changedInPackage(&lock.Package[i])
	}
	return p.outdated("uv.lock", file, changed)
}

// changedInPackage compares a locked package that is a local directory with its pyproject.toml. It returns the path of that file, and
// the name of a requirement that has changed, or "".
func (p *Preset) changedInPackage(pkg *lockedPackage) (file, changed string) {
	dir := cmp.Or(pkg.Source.Virtual, pkg.Source.Editable, pkg.Source.Directory)
	file = path.Join(dir, "pyproject.toml")
	var d declaration
	if dir == "" || !p.decodeFile(file, &d) || d.Project.Name == "" {
		return file, ""
	}
	if pkg.Metadata == nil && len(pkg.Dependencies) > 0 { // early versions of uv did not record the requirements
		return file, ""
	}
	metadata := cmp.Or(pkg.Metadata, &lockedMetadata{})
	changed = d.changedDependency(metadata.Dist)
	if changed == "" && dir == "." {
		changed = d.changedGroup(metadata.Groups)
	}
	return file, changed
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

// outdated returns the error for a changed requirement, or nil if changed is "". If this machine has uv, it has the last word: a lock
// that it accepts is current. If it rejects a lock in which no change was found, that only sets Stale, because uv also fails without a
// network or an interpreter.
func (p *Preset) outdated(lock, file, changed string, args ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), lockCheckTimeout)
	defer cancel()
	check := exec.CommandContext(ctx, "uv", append([]string{"lock", "--check", "--offline"}, args...)...)
	check.Dir = p.dir
	err := check.Run()
	if err == nil || changed == "" {
		isInstalled := check.Err == nil
		p.Stale = err != nil && isInstalled
		return nil
	}
	return sheaf.Invalid.Errorf("%s is out of date: the requirement of %q in %s has changed", lock, changed, file).
		WithHint("run: " + phrase.ShellJoin(append([]string{"uv", "lock"}, args...)))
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
	// The comparison below ignores markers, so it would miss an optional dependency that has become a required one.
	for _, line := range d.Project.Dependencies {
		r := parseRequirement(line)
		isRequired := func(l requirement) bool {
			isOptional := strings.Contains(l.Marker, "extra ==") && d.source(r.Name) == nil
			return l.Name == r.Name && !isOptional
		}
		if r.Marker == "" && !slices.ContainsFunc(locked, isRequired) {
			return r.Name
		}
	}
	var lines []string
	for _, optional := range d.Project.Optional {
		lines = append(lines, optional...)
	}
	return d.changed(append(lines, d.Project.Dependencies...), locked)
}

// changedGroup is like changedSetting, for the dependency groups of a project.
func (d *declaration) changedGroup(locked map[string][]requirement) string {
	groups := map[string][]any{}
	for name, entries := range d.Groups {
		groups[normalName(name)] = entries
	}
	names := slices.Concat(slices.Sorted(maps.Keys(groups)), slices.Sorted(maps.Keys(locked)), []string{"dev"})
	for _, name := range names {
		lines := groupRequirements(groups, name)
		if name == "dev" {
			lines = slices.Concat(d.Tool.UV.Dev, lines)
		}
		if changed := d.changed(lines, locked[name]); changed != "" {
			return changed
		}
	}
	return ""
}

// groupRequirements returns the requirements of a dependency group, and of the groups that it includes.
func groupRequirements(groups map[string][]any, name string) (lines []string) {
	included := []string{name}
	for i := 0; i < len(included); i++ {
		for _, entry := range groups[included[i]] {
			switch entry := entry.(type) {
			case string:
				lines = append(lines, entry)
			case map[string]any:
				other, ok := entry["include-group"].(string)
				if ok && !slices.Contains(included, normalName(other)) {
					included = append(included, normalName(other))
				}
			}
		}
	}
	return lines
}

// changed returns the name of a package that a list of requirements and its locked form require differently, or "".
func (d *declaration) changed(lines []string, locked []requirement) string {
	locations := map[string]string{}
	for _, r := range locked {
		locations[r.Name] += r.location()
	}
	const inLock, inList = 1, 2
	type normalForm struct{ name, extras, versions string }
	found := map[normalForm]int{}
	note := func(r requirement, where int) {
		if locations[r.Name] != "" { // uv drops the versions of such a package
			r.Specifier = ""
		}
		if r.Name != normalName(d.Project.Name) { // some versions of uv expand a project's references to its own extras
			versions := normalList(strings.Split(r.Specifier, ","), normalClause)
			found[normalForm{r.Name, normalList(r.Extras, normalName), versions}] |= where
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
			names = append(names, key.name)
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

// pins returns the file names, repositories and revisions of a requirement. Its locked location contains them, however uv spells it.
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
	headerPrefix = lazy.Regexp(`(?m)^#( ///.*| )?`)
	// requirementParts matches any string. It splits a requirement of PEP 508 into name, extras, URL, versions and marker.
	requirementParts = lazy.Regexp(`(?s)^\s*([\w.-]*)\s*(?:\[([^\]]*)\])?\s*(?:@\s*(\S*[^\s;]))?([^;]*);?(.*)`)
	nameSeparator    = lazy.Regexp(`[-_.]+`)
	// clauseParts matches any string. It splits a clause such as ">=1.0rc1" into operator, release and the rest.
	clauseParts = lazy.Regexp(`(?s)^[\s(]*([<>=!~]*)\s*v?([\d.]*)(.*)`)
	versionPart = lazy.Regexp(`[a-z]+|\d+|\*`)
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
