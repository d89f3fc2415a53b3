package preset

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/command/output"
)

// condaScript creates an environment, and records the variables that its activation sets. Files are copied, because they are made
// read-only. A temporary home has only the settings of the real one, where micromamba would cache packages and list the environment.
// With --quiet it would print no errors.
const condaScript = `mkdir .sheaf-home
for name in .condarc .mambarc .netrc .config .pip; do
  if [ -e "$HOME/$name" ]; then ln -s "$HOME/$name" .sheaf-home/; fi
done
export HOME="$PWD/.sheaf-home" MAMBA_ROOT_PREFIX="$PWD/.sheaf-home/mamba" CONDA_PKGS_DIRS="$PWD/.sheaf-home/mamba/pkgs"
rmdir "$SHEAF_SETUP_DIR"
micromamba create --yes --always-copy --prefix "$SHEAF_SETUP_DIR" --file %s >/dev/null
env -i PATH="$PATH" HOME="$HOME" TMPDIR="${TMPDIR:-/tmp}" micromamba run --prefix "$SHEAF_SETUP_DIR" env > .sheaf-variables
grep -E '^[A-Za-z][A-Za-z0-9_]*=' .sheaf-variables |
  grep -vE '^(PATH|HOME|TMPDIR|PWD|OLDPWD|SHLVL|PS1|LC_ALL|MAMBA_.*|SHEAF_.*)=' > "$SHEAF_SETUP_DIR/sheaf.env"
echo PYTHONNOUSERSITE=1 >> "$SHEAF_SETUP_DIR/sheaf.env"
`

// condaLock matches the names by which micromamba recognizes the format of conda-lock.
var condaLock = regexp.MustCompile(`-lock\.ya?ml$`)

// Conda returns the preset for a file that micromamba can create an environment from.
func Conda(file string) (*Preset, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%q is a directory\nname a file such as environment.yml, which `conda env export` writes", file)
	}
	name := filepath.Base(file)
	p := &Preset{Installer: "micromamba", dir: filepath.Dir(file), script: fmt.Sprintf(condaScript, output.ShellQuote("./"+name))}
	text, _ := p.read(name) // addList reports the error
	p.List, p.Locked = file, condaLock.MatchString(name) || strings.Contains(text, "@EXPLICIT")
	var environment struct{ Channels []string }
	_ = yaml.Unmarshal([]byte(text), &environment) // other formats have no channels, and micromamba reports errors
	p.channels = environment.Channels
	if err := p.addList(name, true); err != nil {
		return nil, err
	}
	for _, channel := range p.channels {
		if err := p.addChannel(channel); err != nil {
			return nil, fmt.Errorf("channel %q of %s: %w", channel, file, err)
		}
	}
	p.noteUnused("environment.yml", "environment.yaml", "conda-lock.yml", "pixi.lock")
	return p, nil
}

// addChannel adds the packages of a channel with a relative path, and watches those of one with an absolute path.
func (p *Preset) addChannel(channel string) error {
	dir := localPath(channel)
	if path.IsAbs(dir) && exists(dir) {
		p.watch(dir)
		platforms, _ := os.ReadDir(dir) // micromamba reports errors
		for _, platform := range platforms {
			p.addListing(path.Join(dir, platform.Name()))
		}
	}
	if !localDirectory.MatchString(dir) {
		return nil
	}
	platforms, err := os.ReadDir(filepath.Join(p.dir, dir))
	for _, platform := range platforms {
		if err == nil && exists(filepath.Join(p.dir, dir, platform.Name(), "repodata.json")) {
			_, err = p.add(path.Join(dir, platform.Name()))
		}
	}
	return err
}
