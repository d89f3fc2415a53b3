package software

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// lockedProject has requirements in unusual spellings, and the parts of the lock files that uv 0.12 writes for them.
var lockedProject = map[string]string{
	"pyproject.toml": `[project]
name = "P_x"
dependencies = ["Lib[X_y] (<2.0 , >=01.0.0a1)", "A.b==1.*; python_version>'3.8'", "d>=1", "m", "g @ git+https://h/g.git@v1"]
optional-dependencies = { E_x = ["c!=2.0-RC1"], all = ["p-x[e-x]"] }
[dependency-groups]
dev = ["c", { include-group = "T_t" }]
T_t = ["lib>=v1"]
[tool.uv]
dev-dependencies = ["a-b"]
constraint-dependencies = ["lib<1.1"]
sources = { d = { path = "./w/d-1.0.whl" }, m = { workspace = true } }`,
	"m/pyproject.toml": "[project]\nname = 'm'\ndependencies = ['c<9']",
	"uv.lock": `[manifest]
constraints = [{ name = "lib", specifier = "<1.1" }]
[[package]]
name = "m"
source = { editable = "m" }
[package.metadata]
requires-dist = [{ name = "c", specifier = "<9" }]
[[package]]
name = "p-x"
source = { virtual = "." }
[package.metadata]
requires-dist = [
    { name = "a-b", marker = "python_full_version >= '3.9'", specifier = "==1.*" },
    { name = "c", marker = "extra == 'e-x'", specifier = "!=2.0rc1" },
    { name = "d", path = "w/d-1.0.whl" },
    { name = "g", git = "https://h/g.git?rev=v1" },
    { name = "lib", extras = ["x-y"], specifier = ">=1.0.0a1,<2.0" },
    { name = "m", editable = "m" },
    { name = "p-x", extras = ["e-x"], marker = "extra == 'all'" },
]
[package.metadata.requires-dev]
dev = [{ name = "a-b" }, { name = "c" }, { name = "lib", specifier = ">=1" }]
t-t = [{ name = "lib", specifier = ">=1" }]`,
	"s.py":      "# /// script\n# dependencies = [\n#   'lib==3.0',\n#\n# ]\n# ///\n",
	"s.py.lock": "[manifest]\nrequirements = [{ name = \"lib\", specifier = \"==3.0\" }]",
}

// TestOutdatedLock: nodes would install the packages of the old requirements.
func TestOutdatedLock(t *testing.T) {
	t.Setenv("PATH", "") // no uv
	for _, c := range []struct{ old, edit, command, want string }{
		{"", "", "", "<nil>"},
		{"(<2.0 ,", "(<2 ,", "", "<nil>"},
		{"(<2.0 ,", "(<20 ,", "", `uv.lock is out of date: the requirement of "lib" in pyproject.toml`},
		{"[X_y]", "", "", `"lib"`},
		{`"m", "g`, `"m", "new", "g`, "", `"new"`},
		{`"m", "g`, `"g`, "", `"m"`},
		{`"m", "g`, `"m", "c!=2.0rc1", "g`, "", `"c"`},
		{"@v1", "@v2", "", `"g"`},
		{"./w/d-1.0", "./w/d-1.1", "", `"d"`},
		{">=v1", ">=2", "", `"lib"`},
		{`["a-b"]`, "[]", "", `"a-b"`},
		{"lib<1.1", "lib<1.2", "", `"lib"`},
		{"c<9", "c<8", "", `"c" in m/pyproject.toml`},
		{"", "", "s.py", "<nil>"},
		{"lib==3.0", "lib==3.1", "s.py", `s.py.lock is out of date: the requirement of "lib" in s.py`},
	} {
		files := map[string]string{"w/d-1.0.whl": ""}
		for name, text := range lockedProject {
			files[name] = strings.Replace(text, c.old, c.edit, 1)
		}
		if _, err := Python(project(t, files), []string{"python", c.command}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q for %q: got %v, want %s", c.edit, c.old, err, c.want)
		}
	}
}

// TestStaleLock: settings such as exclude-newer made a lock file stale without a word.
func TestStaleLock(t *testing.T) {
	for script, want := range map[string]bool{"": false, "exit 0": false, "exit 1": true} {
		bin := t.TempDir()
		if t.Setenv("PATH", bin); script != "" {
			if err := os.WriteFile(filepath.Join(bin, "uv"), []byte("#!/bin/sh\n"+script), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		files := maps.Clone(lockedProject)
		files["w/d-1.0.whl"] = ""
		if p, err := Python(project(t, files), []string{"python"}); err != nil || p.Stale != want {
			t.Errorf("uv that runs %q: got %+v and %v, want Stale %v", script, p, err, want)
		}
	}
}
