package software

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// condaScript creates an environment. It copies files instead of linking them, because they are made read-only afterwards. It uses a
// temporary home that has only the user's settings, so that micromamba neither caches packages in the real one nor lists the environment
// there. It discards stdout instead of passing --quiet, which would hide errors too.
//
// If the activation does more than set conda's own variables, each task runs it, with bash as under micromamba run. It also runs once
// here, because some scripts create files at their first use.
const condaScript = `link() {
  mkdir -p ".sheaf-home/$2"
  for name in $3; do
    if [ -e "$1/$name" ]; then ln -s "$1/$name" ".sheaf-home/$2/"; fi
  done
}
root=$HOME/micromamba
[ -d "$root" ] || root=$HOME/.local/share/mamba
link "$HOME" . '.condarc .mambarc .netrc .config .pip'
link "$HOME/.conda" .conda '.condarc condarc condarc.d'
link "$HOME/.mamba" .mamba '.mambarc mambarc mambarc.d'
link "${MAMBA_ROOT_PREFIX:-$root}" mamba '.condarc condarc condarc.d .mambarc'
export HOME="$PWD/.sheaf-home" MAMBA_ROOT_PREFIX="$PWD/.sheaf-home/mamba" CONDA_PKGS_DIRS="$PWD/.sheaf-home/mamba/pkgs"
rmdir "$SHEAF_SETUP_DIR"
micromamba create --yes --always-copy --prefix "$SHEAF_SETUP_DIR" --file %s >/dev/null
clean() { env -i PATH="$PATH" HOME="$HOME" TMPDIR="${TMPDIR:-/tmp}" "$@"; }
clean micromamba shell activate --shell bash --prefix "$SHEAF_SETUP_DIR" > .sheaf-activation
cat > "$SHEAF_SETUP_DIR/sheaf.env" <<END
CONDA_PREFIX=$SHEAF_SETUP_DIR
CONDA_DEFAULT_ENV=$SHEAF_SETUP_DIR
CONDA_SHLVL=1
PYTHONNOUSERSITE=1
END
if grep -vE '^$|^(export )?(PS1|PATH|CONDA_(PREFIX|DEFAULT_ENV|SHLVL|PROMPT_MODIFIER))=' .sheaf-activation > .sheaf-steps; then
  { echo "#!$(PATH=/bin:/usr/bin:$PATH; command -v bash || echo /bin/sh)"
    echo 'sheaf_activate() {'; cat .sheaf-steps; echo '}; sheaf_activate; exec "$@"'
  } > "$SHEAF_SETUP_DIR/sheaf.run"
  chmod 755 "$SHEAF_SETUP_DIR/sheaf.run"
  clean PATH="$SHEAF_SETUP_DIR/bin:$PATH" CONDA_PREFIX="$SHEAF_SETUP_DIR" "$SHEAF_SETUP_DIR/sheaf.run" /bin/sh -c : ||
    echo "the activation failed without the variables of a task" >&2
fi
`

// condaLock matches the names by which micromamba recognizes the format of conda-lock.
var condaLock = lazy.Regexp(`-lock\.ya?ml$`)

// Conda returns the preset for a file that micromamba can create an environment from.
func Conda(file string) (*Preset, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%q is a directory\nname a file such as environment.yml, which `conda env export` writes", file)
	}
	name := filepath.Base(file)
	p := &Preset{Installer: "micromamba", dir: filepath.Dir(file), script: fmt.Sprintf(condaScript, phrase.ShellQuote("./"+name))}
	text, _ := p.read(name) // addList reports the error
	p.List = file
	p.Locked = condaLock.MatchString(name) || strings.Contains(text, "@EXPLICIT")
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
	if err != nil {
		return err
	}
	for _, platform := range platforms {
		if !exists(filepath.Join(p.dir, dir, platform.Name(), "repodata.json")) {
			continue
		}
		if _, err := p.add(path.Join(dir, platform.Name())); err != nil {
			return err
		}
	}
	return nil
}
