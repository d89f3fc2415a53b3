package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// rawForms are the spellings of plumbing that has one home. Each exception states why its logic is not the same.
var rawForms = []struct {
	pattern, instead string
	homes            map[string]string
}{
	{`(?i)\\ufeff|\\xef\\xbb\\xbf|BOMOverride`, "internal/textfile", map[string]string{
		"internal/textfile": "", "data/dialect": "cuts files as they are", "command/run/donefile": "appends to its file",
		"userfiles/scriptscan": "Python's own rule"}},
	{`(?i)x1f\\x8b|0x1f, 0x8b|xb5\\x2f\\xfd|7zXZ|"BZh"`, "decompress.Format", map[string]string{"data/decompress": ""}},
	{`169\.254\.0\.0|IsLinkLocalUnicast\(\) \|\| ip\.IsMulticast`, "iprange.IsForbidden",
		map[string]string{"internal/network/iprange": ""}},
	{`ReadFile\("/proc/(self/mountinfo|meminfo|cpuinfo)|readFile\("/proc/(meminfo|cpuinfo)`, "mountinfo or procfs", nil},
	{`"/proc/[^"]*/stat"|\+ ?"/stat"`, "procstat.Read", map[string]string{"drivers/proctree": "reads each task's threads in every sample"}},
	{`Header\.Get\("Retry-After"\)|header\.Get\("Retry-After"\)`, "retryafter.Parse", map[string]string{
		"internal/network/retryafter": "", "data/source/https": "only quotes it"}},
	{`os\.CreateTemp\(`, "tempfile.Create or durable.ReplaceWith", map[string]string{
		"agent/datadir.go": "a probe", "internal/filelock": "a probe", "internal/netfs": "a probe",
		"userfiles": "probes, and copies that it compares before the rename", "internal/seal": "links, so that it replaces no key",
		"drivers/wasm/store.go": "the name depends on the content", "server/snapshots.go": "the name depends on the content"}},
	{`'u', '0', '0'`, "jsontext.Append", map[string]string{"internal/jsontext": "", "sheaf/manifest_json.go": "its bytes are in digests"}},
	{`"index\.docker\.io"|json:"auths"`, "package registry", map[string]string{"internal/registry": ""}},
}

func TestPlumbingStandsOnce(t *testing.T) {
	root, files := tracked(t)
	files = slices.DeleteFunc(files, func(f string) bool {
		return !strings.HasSuffix(f, ".go") || strings.HasSuffix(f, "_test.go") || within(f, "e2e") || strings.Contains(f, "test/")
	})
	for _, form := range rawForms {
		pattern := regexp.MustCompile(form.pattern)
		for _, f := range files {
			isHome := false
			for home := range form.homes {
				isHome = isHome || within(f, home)
			}
			source, _ := os.ReadFile(filepath.Join(root, f)) // it may have been deleted
			if found := pattern.Find(source); found != nil && !isHome {
				t.Errorf("%s: got %s, want %s", f, found, form.instead)
			}
		}
	}
}
