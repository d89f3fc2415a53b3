package envvar

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestInstallerSettings(t *testing.T) {
	for name, want := range map[string]int{"UV_NO_DEV": 1, "UV_INDEX_URL": 1, "PIP_PRE": 1, "CONDA_CHANNELS": 1, "CONDARC": 1, "GOPROXY": 1,
		"CONDA_OVERRIDE_CUDA": 1, "UV_EXCLUDE_NEWER": 1, "UV_PYTHON": 1, "UV_CACHE_DIR": 0, "UV_INDEX_A_PASSWORD": 0, "UV_OFFLINE": 0,
		"CONDA_PREFIX_1": 0, "CONDA_PYTHON_EXE": 0, "CONDA_PROMPT_MODIFIER": 0, "https_proxy": 0, "HOME": 0} {
		if got := len(InstallerSettings([]string{name + "=1"})); got != want {
			t.Errorf("%s: got %d settings, want %d", name, got, want)
		}
	}
	dir := t.TempDir()
	settings := func(password string) map[string]string {
		return InstallerSettings([]string{"UV_FIND_LINKS=https://me:" + password + "@example.com/," + dir})
	}
	before := settings("old")
	for _, name := range []string{"notes.txt", "a.whl"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if got, want := maps.Equal(before, settings("new")), name != "a.whl"; got != want {
			t.Errorf("after a new %s: got equal settings: %t, want %t", name, got, want)
		}
	}
}

func TestCondaConfigsAreCompared(t *testing.T) {
	for variable, files := range map[string][]string{
		"HOME": {".condarc", ".conda/.condarc", ".conda/condarc", ".conda/condarc.d/a.yml", ".mamba/mambarc", ".mamba/mambarc.d/a.yaml",
			".config/conda/condarc", ".config/mamba/mambarc", "micromamba/.mambarc", ".local/share/mamba/.condarc"},
		"XDG_CONFIG_HOME":   {"conda/.condarc", "conda/condarc.d/a.yaml", "mamba/mambarc"},
		"MAMBA_ROOT_PREFIX": {".condarc", ".mambarc", "condarc.d/a.yml"},
	} {
		dir := filepath.Join(t.TempDir(), "[a]")
		for _, name := range append(files, ".conda/environments.txt") {
			path := filepath.Join(dir, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if got := InstallerSettings([]string{variable + "=" + dir}); len(got) != len(files) {
			t.Errorf("%s: got %q, want %q", variable, slices.Sorted(maps.Keys(got)), files)
		}
	}
}
