package software

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
)

// reportPreset reports where the packages come from.
func reportPreset(ui *output.UI, c Choice, p *Preset) {
	hint := c.Name + " installs from " + phrase.Escape(p.List)
	if len(p.Unused) > 0 {
		hint += " (not from " + strings.Join(p.Unused, ", ") + ")"
	}
	if len(p.Parents) > 0 {
		hint += " with the settings of " + phrase.Escape(strings.Join(p.Parents, " and "))
	}
	for _, name := range p.Unsent {
		ui.Warnf("%s does not send %q to the installer\nif its settings choose packages, copy them to %s",
			c.Name, name, cmp.Or(phrase.Escape(c.Conda), "this directory"))
	}
	if p.Stale {
		ui.Warnf("your uv does not confirm that %s is up to date, but its versions are installed\nrun: uv lock", phrase.Escape(p.List))
	}
	if len(p.Imported) > 0 {
		hint += "; your packages are not built, but imported from " + phrase.Escape(strings.Join(p.Imported, ", "))
	}
	if len(p.Unbuilt) > 0 {
		hint += "; these are only put on the import path, without their dynamic version or entry points: " +
			phrase.Escape(strings.Join(p.Unbuilt, ", "))
	}
	ui.Progressf("%s", hint)
	if c.OnCopies {
		for _, name := range p.InPlace {
			ui.Warnf("%s does not send %q, so the nodes need it at that path\nto send it, give it a relative path in the project",
				c.Name, name)
		}
	}
	program := filepath.ToSlash(c.Command[0])
	if strings.Contains(program, "/") && strings.HasPrefix(filepath.Base(program), "python") {
		ui.Warnf("%s does not see the packages of %s\nwrite python instead", phrase.Escape(c.Command[0]), c.Name)
	}
}
