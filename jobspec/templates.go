package jobspec

import (
	"embed"
	"slices"

	"github.com/sheaf-run/agent/examples"
	"github.com/sheaf-run/agent/sheaf"
)

//go:embed templates/*.hcl
var templates embed.FS

// exampleTemplates has the paths of the templates that are examples, by name.
var exampleTemplates = map[string]string{
	"count": "partitions/partitions.hcl",
	"cross": "cities/cross.hcl",
	"ipfs":  "thumbnails/cid.hcl",
	"wasm":  "wasm/wasm.hcl",
}

// Template returns a commented jobspec as a starting point, by name; see [TemplateNames]. The error for an unknown
// name lists the names.
func Template(name string) ([]byte, error) {
	if !slices.Contains(TemplateNames(), name) {
		return nil, sheaf.Invalid.Errorf("there is no template %s", quoted(name)).WithField("template").
			WithHint(didYouMean(name, TemplateNames()))
	}
	if path, ok := exampleTemplates[name]; ok {
		return examples.Jobspecs.ReadFile(path)
	}
	return templates.ReadFile("templates/" + name + ".hcl")
}

// TemplateNames returns the names of the templates, the default first.
func TemplateNames() []string { return []string{"glob", "count", "cross", "s3", "ipfs", "wasm"} }
