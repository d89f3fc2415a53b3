package software

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

const (
	// maxListBytes limits a package list. The lock files of the largest projects have a few MiB.
	maxListBytes = 32 << 20
	// installerDir has the user's own installer in the setup's working directory.
	installerDir = ".sheaf-bin"
)

// Preset is a setup that runs one installer.
type Preset struct {
	Installer string // the program's name
	Files     []File
	List      string   // the file that lists the packages
	Locked    bool     // List is a lock file
	Stale     bool     // this machine's uv does not confirm that the lock file is current
	Unused    []string // other lists in its directory
	Imported  []string // the directories from which local packages are imported
	Sources   []string // absolute directories of packages that the installer builds in place
	Unbuilt   []string // local packages whose metadata only a build would produce
	InPlace   []string // paths of this machine that are not sent: the installer reads them on its node
	Parents   []string // the files with settings that are sent from parent directories
	Unsent    []string // files with settings that the installer does not get
	Variables []string // those that the lists refer to, and that the installer expands

	dir    string // has the package lists
	script string
}

// File is a file that the installer needs.
type File struct {
	Path    string // in the setup's working directory
	From    string // on this machine; "" if it has Content
	Content []byte
}

// Command returns the command of the setup. If installer is the path of a program on this machine, the setup uses that: in place, or
// else as one more of its files.
func (p *Preset) Command(installer string, inPlace bool) (string, error) {
	search := ""
	if installer != "" && inPlace {
		dir, err := hostpath.Abs(filepath.Dir(hostpath.Resolve(installer)))
		if err != nil {
			return "", err
		}
		search = "PATH=" + phrase.ShellQuote(dir) + ":$PATH\n"
	} else if installer != "" {
		p.Files = append(p.Files, File{Path: installerDir + "/" + p.Installer, From: installer})
		search = "PATH=$PWD/" + installerDir + ":$PATH\n"
	}
	return search + fmt.Sprintf(`command -v %s >/dev/null || {
  echo "%[1]s is not installed where tasks see it: put it into the PATH of the agent (for isolated tasks, not under /tmp)," \
    "or send your own with -with DIR/%[1]s"; exit 127
}
`, p.Installer) + p.script, nil
}

// Reads reports whether a variable, or a file with an absolute path, may have settings of the installer. The settings of pip and uv
// count for micromamba too, which runs them.
func (p *Preset) Reads(name string) bool {
	if strings.HasPrefix(name, "UV_") || filepath.Base(filepath.Dir(name)) == "uv" {
		return true
	}
	return p.Installer != "uv" && (condaVariable.MatchString(name) || filepath.IsAbs(name))
}

var condaVariable = lazy.Regexp(`^(PIP_|CONDA|MAMBA)`)

// Export gives the installer a variable, and the files that it names.
func (p *Preset) Export(name, value string) error {
	p.script = "export " + phrase.ShellQuote(name+"="+value) + "\n" + p.script
	if err := p.addLinkedDirs(".", envvar.InstallerPaths(name, value)); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// noteUnused notes those of the lists that exist and are not sent.
func (p *Preset) noteUnused(names ...string) {
	for _, name := range names {
		if exists(filepath.Join(p.dir, name)) && !p.has(name) {
			p.Unused = append(p.Unused, name)
		}
	}
}

func (p *Preset) has(name string) bool {
	return slices.ContainsFunc(p.Files, func(f File) bool { return f.Path == name })
}

// add adds a file of p.dir, or the files of a directory. It reports false if it was added before.
func (p *Preset) add(name string) (added bool, err error) {
	from := filepath.Join(p.dir, filepath.FromSlash(name))
	if !filepath.IsLocal(filepath.FromSlash(name)) {
		return false, sheaf.Invalid.Errorf("%q is outside of the directory %q", name, p.dir).WithHint("copy it there")
	}
	name = path.Clean(name)
	if p.has(name) {
		return false, nil
	}
	info, err := os.Stat(from)
	switch {
	case err != nil:
		return false, fmt.Errorf("%q: %w", from, errors.Unwrap(err))
	case info.IsDir():
		return true, p.addPackages(name, from)
	case !info.Mode().IsRegular():
		return false, fmt.Errorf("%q is not a regular file", from)
	case len(p.Files) >= jobspec.MaxFiles:
		return false, fmt.Errorf("the installer needs more than the limit of %s files", phrase.Comma(jobspec.MaxFiles))
	}
	p.Files = append(p.Files, File{Path: name, From: from})
	return true, nil
}

// packageFile matches the name of a wheel, a source distribution, or a package or the index of a conda channel.
var packageFile = lazy.Regexp(`\.(whl|tar\.gz|zip|conda|tar\.bz2)$|^repodata\.json`)

// addPackages adds the packages in a directory.
func (p *Preset) addPackages(name, from string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() || !packageFile.MatchString(e.Name()) {
			continue
		}
		if _, err := p.add(path.Join(name, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// addOptional adds those of the files that exist.
func (p *Preset) addOptional(names ...string) error {
	for _, name := range names {
		_, err := p.add(name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// read returns the text of a package list, and notes the variables that it refers to.
func (p *Preset) read(name string) (string, error) {
	from := filepath.FromSlash(name)
	if !filepath.IsAbs(from) {
		from = filepath.Join(p.dir, from)
	}
	data, err := userfile.ReadFile(from, maxListBytes+1)
	if err == nil && len(data) > maxListBytes {
		err = fmt.Errorf("%q is larger than the limit of %d MiB", from, maxListBytes>>20)
	}
	text := toText(data)
	for _, m := range reference.FindAllStringSubmatch(text, -1) {
		if filepath.Ext(name) != ".py" && !slices.Contains(p.Variables, m[1]) {
			p.Variables = append(p.Variables, m[1])
		}
	}
	return text, err
}

var reference = lazy.Regexp(`\$\{([A-Z_][A-Z0-9_]*)\}`)

func toText(data []byte) string {
	return strings.ReplaceAll(string(textfile.Decode(data)), "\r\n", "\n")
}

var (
	// requirementOption matches a line of a requirements file that may name a file.
	requirementOption = lazy.Regexp(`^(-[rcfe]|--requirement|--constraint|--find-links|--editable)[ =]*(.*)`)
	comment           = lazy.Regexp(`(^|\s)#.*`)
	// localDirectory matches a requirement such as ".", ".[test]" or "./lib".
	localDirectory = lazy.Regexp(`^\.\.?($|[/\[])`)
)

// listEntry is a requirement or an option in a package list. It may end with a comment.
type listEntry struct {
	line int // from 1
	text string
}

// lineRequirements returns the entries of a requirements file.
func lineRequirements(text string) (found []listEntry) {
	for i, line := range strings.Split(text, "\n") {
		found = append(found, listEntry{i + 1, line})
	}
	return found
}

// addList adds a list of requirements, and the files that it names.
func (p *Preset) addList(name string, parse func(text string) []listEntry) error {
	added, err := p.add(name)
	if !added || err != nil {
		return err
	}
	index := len(p.Files) - 1
	text, err := p.read(name)
	if err != nil {
		return err
	}
	lines := strings.Split(text, "\n")
	for _, r := range parse(text) {
		i := min(r.line, len(lines)) - 1 // YAML knows other line breaks too
		line := strings.TrimSpace(comment.ReplaceAllString(r.text, ""))
		sent := line
		if strings.HasPrefix(line, "-") || !packageRequirement.MatchString(line) {
			err = p.addRequirement(path.Dir(name), line)
		} else {
			sent, err = p.addPackage(p.dir, line)
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", filepath.Join(p.dir, name), i+1, err)
		}
		lines[i] = strings.Replace(lines[i], line, sent, 1)
	}
	if sent := strings.Join(lines, "\n"); sent != text {
		p.addCopy(p.Files[index].From) // the original goes too, so that an edit of it builds the environment again
		p.Files[index].From = ""
		p.Files[index].Content = []byte(sent)
	}
	return nil
}

// addRequirement adds the files that a line of a list in dir refers to: other lists, and directories of packages.
func (p *Preset) addRequirement(dir, line string) (err error) {
	option, value := "", line
	if m := requirementOption.FindStringSubmatch(line); m != nil {
		option = "-" + strings.TrimLeft(m[1], "-")[:1] // the short form
		value = strings.Trim(m[2], `"'`)
	} else if _, location, ok := strings.Cut(line, " @ "); ok {
		value = location
	}
	value, _, _ = strings.Cut(value, " ;") // a marker
	value = localPath(strings.TrimSpace(strings.TrimSuffix(value, `\`)))
	switch {
	case value == "":
	case path.IsAbs(value):
		p.watch(value)
	case option == "-r" || option == "-c":
		err = p.addList(path.Join(dir, value), lineRequirements)
	case option == "-f":
		_, err = p.add(path.Join(dir, value))
		if errors.Is(err, fs.ErrNotExist) {
			_, err = p.add(value)
		}
	case option == "-e" || localDirectory.MatchString(value):
		err = sheaf.Invalid.Errorf("%q installs a directory, which the installer does not get", line).
			WithHint("list its dependencies instead; tasks import your own code from the project")
	}
	return err
}
