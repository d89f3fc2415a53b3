package software

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// maxScriptBytes is how much of a file is searched for a header.
	maxScriptBytes = 1 << 20
	// uvSettings make uv copy files and compile them, because the environment becomes read-only.
	uvSettings = `export UV_LINK_MODE=copy UV_COMPILE_BYTECODE=1 VIRTUAL_ENV="$SHEAF_SETUP_DIR" UV_PROJECT_ENVIRONMENT="$SHEAF_SETUP_DIR"
`
	activate = `echo "VIRTUAL_ENV=$SHEAF_SETUP_DIR" >> "$SHEAF_SETUP_DIR/sheaf.env"
`
)

var (
	// scriptHeader is the pattern of PEP 723.
	scriptHeader = lazy.Regexp(`(?m)^# /// script\n(#( .*)?\n)+# ///$`)
	// findLinks matches the setting of uv that lists directories of packages.
	findLinks = lazy.Regexp(`(?m)^\s*(?:tool\.)?(?:uv\.)?(?:pip\.)?find-links\s*=\s*\[[^\]]*`)
	// uvTable matches the beginning of uv's settings in pyproject.toml.
	uvTable = lazy.Regexp(`(?m)^\s*\[*\s*(?:tool\.uv\b|uv\s*[.=])`)
	// lockedSource matches a package of uv.lock, with its version, and the kind and location of its source.
	lockedSource = lazy.Regexp(`(?m)^name = "(.*)"\n(?:version = "(.*)"\n)?source = \{ (\w+) = "(.*?)"`)
)

// Python returns the preset for a command in dir.
func Python(dir string, command []string) (*Preset, error) {
	p := &Preset{Installer: "uv", dir: dir}
	var err error
	script, header := findScript(dir, command)
	switch {
	case script != "":
		err = p.useScript(script, header)
	case exists(filepath.Join(dir, "uv.lock")):
		err = p.useLock()
	case exists(filepath.Join(dir, "requirements.txt")):
		p.script = "uv venv --quiet \"$SHEAF_SETUP_DIR\"\nuv pip install --quiet --python \"$SHEAF_SETUP_DIR\" -r requirements.txt\n"
		p.List = "requirements.txt"
		err = p.addList(p.List, lineRequirements)
	case exists(filepath.Join(dir, "pyproject.toml")):
		err = sheaf.Invalid.New("pyproject.toml has no uv.lock").WithHint("run: uv lock; in a workspace of uv, run the command in its root")
	default:
		err = sheaf.Invalid.New("found no uv.lock, no requirements.txt, and no script with a `# /// script` header in the command").
			WithHint("to list the packages of your environment, run: pip freeze > requirements.txt")
	}
	if err == nil {
		err = p.addSettings()
	}
	if err != nil {
		return nil, err
	}
	var d declaration
	// Many projects have a pyproject.toml with only the settings of tools. That is no unused list.
	if p.List != "uv.lock" && p.decodeFile("pyproject.toml", &d) && len(d.Project.Dependencies) > 0 {
		p.Unused = append(p.Unused, "pyproject.toml")
	}
	p.noteUnused("uv.lock", "requirements.txt", "poetry.lock", "pdm.lock", "Pipfile.lock", "pylock.toml", "pixi.lock")
	p.script = uvSettings + p.script + activate
	p.addParentSettings()
	return p, p.addOptional(".python-version", "uv.toml")
}

// addSettings adds the file with the settings of uv, and the directories of packages that it names.
func (p *Preset) addSettings() error {
	name := "uv.toml"
	if !exists(filepath.Join(p.dir, name)) {
		name = "pyproject.toml"
	}
	text, _ := p.read(name) // neither has to exist
	dirs := linkedDirs(text)
	if len(dirs) == 0 && !uvTable.MatchString(text) {
		return nil
	}
	if err := cmp.Or(p.addOptional(name), p.addLinkedDirs(p.dir, dirs)); err != nil {
		return fmt.Errorf("find-links of %s: %w", filepath.Join(p.dir, name), err)
	}
	return nil
}

// linkedDirs returns the values of find-links in settings of uv, with their quotes.
func linkedDirs(settings string) []string {
	lists := findLinks.FindAllString(comment.ReplaceAllString(settings, ""), -1)
	return quotedString.FindAllString(strings.Join(lists, "\n"), -1)
}

// addLinkedDirs adds the packages of directories that are relative to base.
func (p *Preset) addLinkedDirs(base string, dirs []string) (err error) {
	defer func(dir string) { p.dir = dir }(p.dir)
	p.dir = base
	for _, quoted := range dirs {
		err = cmp.Or(err, p.addRequirement(".", "-f "+quoted))
	}
	return err
}

func exists(name string) bool {
	_, err := os.Lstat(name)
	return err == nil
}

// findScript returns the first file that a command names and that has a header, and the header.
func findScript(dir string, command []string) (script, header string) {
	for _, arg := range command {
		words := strings.FieldsFunc(arg, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`;|&()<>"'`, r) })
		for _, name := range append([]string{arg}, words...) {
			if !filepath.IsAbs(name) {
				name = filepath.Join(dir, name)
			}
			if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() {
				continue
			}
			data, _ := userfile.ReadFile(name, maxScriptBytes) // the task reports a script that cannot be read
			if header := scriptHeader.FindString(toText(data)); header != "" {
				return name, header + "\n"
			}
		}
	}
	return "", ""
}

// useScript sends only the header of a script, so that editing its code builds nothing.
func (p *Preset) useScript(script, header string) (err error) {
	original := header
	header = quotedString.ReplaceAllStringFunc(header, func(quoted string) string {
		sent, addErr := p.addPackage(filepath.Dir(script), quoted[1:len(quoted)-1])
		if addErr != nil {
			err = fmt.Errorf("the header of %s: %w", script, addErr)
		}
		return quoted[:1] + sent + quoted[:1]
	})
	settings := headerPrefix.ReplaceAllString(original, "")
	if addErr := p.addLinkedDirs(filepath.Dir(script), linkedDirs(settings)); addErr != nil {
		err = fmt.Errorf("find-links of %s: %w", script, addErr)
	}
	p.Files = append(p.Files, File{Path: "script.py", Content: []byte(header)})
	p.script = "uv sync --quiet --active --script script.py"
	p.List = "the header of " + script
	if exists(script + ".lock") {
		p.List, p.Locked = script+".lock", true
		err = cmp.Or(err, p.checkScriptLock(script, original))
		p.Files = append(p.Files, File{Path: "script.py.lock", From: script + ".lock"})
		p.script += " --frozen"
	}
	p.script += "\n"
	return err
}

// useLock installs the packages of uv.lock. Those in the project's directories are imported from there, as if they were editable.
func (p *Preset) useLock() error {
	for _, name := range []string{"uv.lock", "pyproject.toml"} {
		if _, err := p.add(name); err != nil {
			return err
		}
	}
	lock, err := p.read("uv.lock")
	if err != nil {
		return err
	}
	if err := p.checkProjectLock(lock); err != nil {
		return err
	}
	p.List, p.Locked = "uv.lock", true
	p.script = "uv sync --quiet --frozen"
	var branches string
	for _, m := range lockedSource.FindAllStringSubmatch(lock, -1) {
		name, version, kind, location := m[1], m[2], m[3], m[4]
		switch {
		case path.IsAbs(location) && (kind == "path" || kind == "registry"):
			p.watch(location)
		case path.IsAbs(location): // the node's directory
			p.noteSource(location)
		case strings.Contains(location, ":"): // a URL
		case kind == "editable" || kind == "directory":
			p.script += " --no-install-package " + phrase.ShellQuote(name)
			branch, err := p.addLocal(name, version, location)
			if err != nil {
				return fmt.Errorf("package %s of uv.lock: %w", name, err)
			}
			branches += branch
		case kind == "path" || kind == "registry":
			if _, err := p.add(location); err != nil {
				return fmt.Errorf("package %s of uv.lock: %w", name, err)
			}
		}
	}
	p.script += "\n"
	if branches != "" {
		p.script += fmt.Sprintf(installLocal, branches)
	}
	return nil
}
