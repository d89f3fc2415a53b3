package agent

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// arguments lists the arguments of a block and its nested blocks as "block.argument". Blocks are named by their path,
// which is empty for the outermost.
func arguments(block string, settings reflect.Type) (list, blocks []string) {
	for i := range settings.NumField() {
		if !settings.Field(i).IsExported() {
			continue
		}
		name, kind, _ := strings.Cut(settings.Field(i).Tag.Get("hcl"), ",")
		path := strings.TrimPrefix(block+"."+name, ".")
		switch kind {
		case "label":
		case "block":
			inner := settings.Field(i).Type
			for inner.Kind() == reflect.Pointer || inner.Kind() == reflect.Slice {
				inner = inner.Elem()
			}
			args, deeper := arguments(path, inner)
			list, blocks = append(list, args...), append(append(blocks, path), deeper...)
		default:
			list = append(list, path)
		}
	}
	return list, blocks
}

var referenceRow = regexp.MustCompile("^\\| `([a-z0-9_]+)` \\|")

// TestReferenceIsComplete: docs/agent.md has exactly one row for each argument of the configuration, below a heading
// for its block.
func TestReferenceIsComplete(t *testing.T) {
	data, err := os.ReadFile("../docs/agent.md")
	if err != nil {
		t.Fatal(err)
	}
	_, reference, found := strings.Cut(string(data), "\n## Configuration\n")
	if !found {
		t.Fatal("docs/agent.md has no section about the configuration")
	}
	reference, _, _ = strings.Cut(reference, "\n## ")
	var documented, headings []string
	block := ""
	for line := range strings.Lines(reference) {
		if heading, ok := strings.CutPrefix(line, "### "); ok {
			block = strings.TrimSpace(heading)
			headings = append(headings, block)
		}
		if m := referenceRow.FindStringSubmatch(line); m != nil {
			documented = append(documented, strings.TrimPrefix(block+"."+m[1], "."))
		}
	}
	args, blocks := arguments("", reflect.TypeFor[Config]())
	if len(args) < 40 || len(blocks) < 10 {
		t.Fatalf("got %d arguments in %d blocks, want at least 40 in 10", len(args), len(blocks))
	}
	for _, c := range []struct {
		what               string
		actual, documented []string
	}{{"argument", args, documented}, {"block", blocks, headings}} {
		for _, x := range c.actual {
			if !slices.Contains(c.documented, x) {
				t.Errorf("the configuration has the %s %s, which docs/agent.md leaves out", c.what, x)
			}
		}
		for _, x := range c.documented {
			if !slices.Contains(c.actual, x) {
				t.Errorf("docs/agent.md has the %s %s, which the configuration leaves out", c.what, x)
			}
		}
	}
}
