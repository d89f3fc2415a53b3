package envvar

import (
	"maps"
	"os"
	"path/filepath"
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
