package preset

import (
	"fmt"
	"os"
	"path/filepath"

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

// Conda returns the preset for a file that micromamba can create an environment from.
func Conda(file string) (*Preset, error) {
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		return nil, fmt.Errorf("%q is a directory\nname a file such as environment.yml, which `conda env export` writes", file)
	}
	name := filepath.Base(file)
	p := &Preset{Installer: "micromamba", dir: filepath.Dir(file), script: fmt.Sprintf(condaScript, output.ShellQuote("./"+name))}
	return p, p.addList(name, true)
}
