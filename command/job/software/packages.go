package software

import (
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// copiesDir has the copies of files that the installer would not find under their own paths.
const copiesDir = ".sheaf-files"

var (
	// packageRequirement matches a requirement with the location of a package file, which a name may precede, and extras, a hash or a
	// marker may follow.
	packageRequirement = lazy.Regexp(`^(?:[\w.-]+\s*(?:\[[^\]]*\])?\s*@\s*)?(.*?\.(?:whl|tar\.gz|zip))(?:[\[#;\s].*)?$`)
	// workingDirectory matches the variables by which a location refers to the directory of the installer.
	workingDirectory = lazy.Regexp(`^/?\$\{(PWD|PROJECT_ROOT)\}/`)
	// quotedString matches a string of TOML.
	quotedString = lazy.Regexp(`"[^"\n]*"|'[^'\n]*'`)
)

// localPath returns the path that a location names, or "" if it is a remote URL or depends on the node's variables.
func localPath(location string) string {
	if rest, ok := strings.CutPrefix(location, "file:"); ok {
		location = strings.TrimPrefix(strings.TrimPrefix(rest, "//localhost"), "//")
		if decoded, err := url.PathUnescape(location); err == nil {
			location = decoded
		}
	}
	location = workingDirectory.ReplaceAllString(location, "")
	if strings.ContainsAny(location, ":$") {
		return ""
	}
	return location
}

// addCopy adds a file under a new path, and returns that.
func (p *Preset) addCopy(from string) string {
	name := fmt.Sprintf("%s/%d/%s", copiesDir, len(p.Files), filepath.Base(from))
	p.Files = append(p.Files, File{Path: name, From: from})
	return name
}

// addPackage adds the package file that a requirement in dir names, if any. It returns the requirement, rewritten if the file is sent
// under another path. An absolute path that does not exist on this machine is assumed to exist on the node.
func (p *Preset) addPackage(dir, requirement string) (string, error) {
	m := packageRequirement.FindStringSubmatch(requirement)
	if m == nil {
		return requirement, nil
	}
	name := localPath(m[1])
	from := name
	if !path.IsAbs(name) {
		from = filepath.Join(dir, name)
	}
	switch {
	case name == "", path.IsAbs(name) && !exists(name):
		return requirement, nil
	case filepath.IsLocal(name):
		_, err := (&Preset{dir: dir}).add(name)
		name = path.Clean(name)
		if err == nil && !p.has(name) {
			p.Files = append(p.Files, File{Path: name, From: from})
		}
		return requirement, err
	}
	return strings.Replace(requirement, m[1], "./"+p.addCopy(from), 1), nil
}

// watch makes the build depend on a file or a directory of packages that the installer reads in place, if this machine has it.
func (p *Preset) watch(name string) {
	if exists(name) && !slices.Contains(p.InPlace, name) {
		p.InPlace = append(p.InPlace, name)
	}
	if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() {
		p.addCopy(name)
		return
	}
	p.noteSource(name)
	p.addListing(name)
}

// noteSource notes a directory if it is a Python project.
func (p *Preset) noteSource(dir string) {
	if exists(filepath.Join(dir, "pyproject.toml")) || exists(filepath.Join(dir, "setup.py")) {
		p.Sources = append(p.Sources, dir)
	}
}

// addListing adds the names, sizes and times of the packages in a directory, which may be too large to send.
func (p *Preset) addListing(name string) {
	var listing []byte
	entries, _ := os.ReadDir(name)
	for _, e := range entries {
		if info, err := os.Stat(filepath.Join(name, e.Name())); err == nil && packageFile.MatchString(e.Name()) {
			listing = fmt.Appendln(listing, e.Name(), info.Size(), info.ModTime().UnixNano())
		}
	}
	if listing != nil {
		p.Files = append(p.Files, File{Path: fmt.Sprintf("%s/%d", copiesDir, len(p.Files)), Content: listing})
	}
}
