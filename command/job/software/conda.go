package software

import (
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// condaScript creates an environment. It copies files instead of linking them, because they are made read-only afterwards. It uses a
// temporary home that has only the user's settings, so that micromamba neither caches packages in the real one nor lists the environment
// there. It discards stdout instead of passing --quiet, which would hide errors too.
//
// If the activation does more than set conda's own variables, each task runs it, with bash as under micromamba run. It also runs once
// here, because some scripts create files at their first use.
//
// Its text is part of the identity of jobs, so any change repeats their finished work. Its first argument adds the links that only
// some users need.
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
%sexport HOME="$PWD/.sheaf-home" MAMBA_ROOT_PREFIX="$PWD/.sheaf-home/mamba" CONDA_PKGS_DIRS="$PWD/.sheaf-home/mamba/pkgs"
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

// homeLink adds a path of the user's home to the temporary one. Its arguments are the path and its directory.
const homeLink = `if [ -e "$HOME"/%[1]s ] && [ ! -e .sheaf-home/%[1]s ]; then
  mkdir -p .sheaf-home/%[2]s; ln -s "$HOME"/%[1]s .sheaf-home/%[1]s
fi
`

// condaLogins are the directories in which micromamba finds those of `micromamba auth login` and `anaconda login`.
var condaLogins = []string{".mamba/auth", ".continuum/anaconda-client/tokens"}

// condaLock matches the names by which micromamba recognizes the format of conda-lock.
var condaLock = lazy.Regexp(`-lock\.ya?ml$`)

// Conda returns the preset for a file that micromamba can create an environment from.
func Conda(file string) (*Preset, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%q is a directory\nname a file such as environment.yml, which `conda env export` writes", file)
	}
	name := filepath.Base(file)
	p := &Preset{Installer: "micromamba", dir: filepath.Dir(file)}
	text, _ := p.read(name) // addList reports the error
	p.List = file
	p.Locked = condaLock.MatchString(name) || strings.Contains(text, "@EXPLICIT")
	channels := parseChannels(text)
	p.script = fmt.Sprintf(condaScript, homeLinks(slices.Concat(channels, configuredChannels())), phrase.ShellQuote("./"+name))
	if err := p.addList(name, yamlRequirements); err != nil {
		return nil, err
	}
	for _, channel := range channels {
		if err := p.addChannel(channel); err != nil {
			return nil, fmt.Errorf("channel %q of %s: %w", channel, file, err)
		}
	}
	p.noteUnused("environment.yml", "environment.yaml", "conda-lock.yml", "pixi.lock")
	return p, nil
}

// parseChannels returns the channels of an environment or a configuration file.
func parseChannels(text string) []string {
	var file struct{ Channels []string }
	_ = yaml.Unmarshal([]byte(text), &file) // other formats have no channels, and micromamba reports errors
	return file.Channels
}

// configuredChannels returns the channels of the user's configuration files.
func configuredChannels() (channels []string) {
	for _, name := range slices.Sorted(maps.Keys(envvar.InstallerSettings(os.Environ()))) {
		if filepath.IsAbs(name) {
			data, _ := userfile.ReadFile(name, maxListBytes) // micromamba reports errors
			channels = append(channels, parseChannels(toText(data))...)
		}
	}
	return channels
}

// homeLinks returns the commands that give micromamba the user's logins, and the channels that begin with "~/".
func homeLinks(channels []string) string {
	paths := slices.DeleteFunc(slices.Clone(condaLogins), func(name string) bool { return !exists(userfile.ExpandHome("~/" + name)) })
	for _, channel := range channels {
		if name, ok := strings.CutPrefix(localPath(channel), "~/"); ok && filepath.IsLocal(name) {
			paths = append(paths, path.Clean(name))
		}
	}
	var script []byte
	for _, name := range paths {
		script = fmt.Appendf(script, homeLink, phrase.ShellQuote(name), phrase.ShellQuote(path.Dir(name)))
	}
	return string(script)
}

// yamlRequirements returns the items of all lists in a YAML file, other than its channels.
func yamlRequirements(text string) (found []listEntry) {
	var visit func(*yaml.Node)
	visit = func(parent *yaml.Node) {
		for i, n := range parent.Content {
			switch {
			case parent.Kind == yaml.MappingNode && i%2 == 1 && parent.Content[i-1].Value == "channels":
			case parent.Kind == yaml.SequenceNode && n.Kind == yaml.ScalarNode:
				found = append(found, listEntry{n.Line, n.Value})
			default:
				visit(n)
			}
		}
	}
	var root yaml.Node
	_ = yaml.Unmarshal([]byte(text), &root) // as in parseChannels
	visit(&root)
	return found
}

// addChannel adds the packages of a channel with a relative path, and watches those of one with an absolute path.
func (p *Preset) addChannel(channel string) error {
	dir := userfile.ExpandHome(localPath(channel))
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
