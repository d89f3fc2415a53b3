package software

import (
	"archive/zip"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
)

// A local package is a directory of the project that uv.lock lists. Its code travels with each run, so the setup cannot build it. It
// installs a wheel like that of an editable package instead: metadata, and a file that adds the directory to the import path.

// installLocal installs the wheels of those local packages that uv sync would have installed. Its argument is the branches of a case.
const installLocal = `uv export --quiet --frozen --no-hashes > .sheaf-locked
while IFS= read -r line; do
  line=${line#-e }; dir=${line%%%% ;*}; marker=${line#"$dir"}
  case ${dir#./} in
%s  esac
done < .sheaf-locked > .sheaf-local.txt
uv pip install --quiet --no-config --no-index --no-deps --python "$SHEAF_SETUP_DIR" -r .sheaf-local.txt
`

// ProjectVariable has the directory in which a task has started, so that Python finds local packages after a cd.
const ProjectVariable = "PYTHON_PROJECT_DIR"

// importPath is the .pth file of a local package. Its argument is a relative directory. A remote worker starts without the variable.
const importPath = "import os, sys; sys.path.append(os.path.abspath(os.path.join(" +
	"os.environ.setdefault('" + ProjectVariable + "', os.getcwd()), %+q)))\n"

// localMetadata is the part of pyproject.toml that a wheel gets.
type localMetadata struct {
	Project struct {
		Name        string
		Dynamic     []string
		Scripts     map[string]string
		GUIScripts  map[string]string            `toml:"gui-scripts"`
		EntryPoints map[string]map[string]string `toml:"entry-points"`
	}
	Tool struct { // where the usual build backends look for modules
		UV struct {
			Backend struct {
				Root *string `toml:"module-root"`
			} `toml:"build-backend"`
		}
		Setuptools struct {
			Dirs map[string]string `toml:"package-dir"`
		}
		Maturin struct {
			Source string `toml:"python-source"`
		}
	}
}

// needsBuild reports whether only the build backend knows the package's name or entry points.
func (m *localMetadata) needsBuild() bool {
	isEntryPoint := func(field string) bool {
		return field == "scripts" || field == "gui-scripts" || field == "entry-points"
	}
	return m.Project.Name == "" || slices.ContainsFunc(m.Project.Dynamic, isEntryPoint)
}

// moduleDir returns the directory with the modules of a package in dir.
func (p *Preset) moduleDir(m *localMetadata, dir string) string {
	root := cmp.Or(m.Tool.Setuptools.Dirs[""], m.Tool.Maturin.Source)
	if m.Tool.UV.Backend.Root != nil {
		root = cmp.Or(*m.Tool.UV.Backend.Root, ".")
	}
	if root == "" && exists(filepath.Join(p.dir, dir, "src")) {
		root = "src"
	}
	return path.Join(dir, root)
}

// addLocal adds the wheel of a local package, and returns its branch for installLocal. version is "" if it is dynamic.
func (p *Preset) addLocal(name, version, dir string) (branch string, err error) {
	var m localMetadata
	project := path.Join(dir, "pyproject.toml")
	if p.decodeFile(project, &m) && !p.has(project) {
		p.addCopy(filepath.Join(p.dir, project)) // an edit of it then builds the environment again
	}
	if version == "" || m.needsBuild() {
		p.Unbuilt = append(p.Unbuilt, name)
	}
	if version == "" {
		// A wheel needs a version. It gets another name too, so that nobody takes the invented version for that of the package.
		name, version = "sheaf-path-"+name, "0"
	}
	modules := p.moduleDir(&m, dir)
	p.Imported = append(p.Imported, modules+"/")
	base := strings.ReplaceAll(normalName(name), "-", "_") + "-" + version
	wheel, err := zipFiles(map[string]string{
		base + ".pth":                        fmt.Sprintf(importPath, modules),
		base + ".dist-info/METADATA":         "Metadata-Version: 2.1\nName: " + name + "\nVersion: " + version + "\n",
		base + ".dist-info/WHEEL":            "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
		base + ".dist-info/RECORD":           "",
		base + ".dist-info/entry_points.txt": m.entryPoints(),
	})
	file := copiesDir + "/" + base + "-py3-none-any.whl"
	if !p.has(file) {
		p.Files = append(p.Files, File{Path: file, Content: wheel})
	}
	return fmt.Sprintf("    (%s) echo %s\"$marker\" ;;\n", phrase.ShellQuote(dir), phrase.ShellQuote("./"+file)), err
}

// entryPoints returns the content of entry_points.txt.
func (m *localMetadata) entryPoints() string {
	groups := map[string]map[string]string{"console_scripts": m.Project.Scripts, "gui_scripts": m.Project.GUIScripts}
	maps.Copy(groups, m.Project.EntryPoints)
	var text []byte
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		text = fmt.Appendf(text, "[%s]\n", group)
		for _, name := range slices.Sorted(maps.Keys(groups[group])) {
			text = fmt.Appendf(text, "%s = %s\n", name, groups[group][name])
		}
	}
	return string(text)
}

// zipFiles returns an archive that is the same for the same files.
func zipFiles(files map[string]string) ([]byte, error) {
	var archive bytes.Buffer
	z := zip.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		w, err := z.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Store})
		if err != nil {
			return nil, err
		}
		if _, err := io.WriteString(w, files[name]); err != nil {
			return nil, err
		}
	}
	err := z.Close()
	return archive.Bytes(), err
}
