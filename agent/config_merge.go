package agent

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// configMerger merges files setting by setting. It works on their syntax, because a decoded file cannot tell false from unset.
type configMerger struct {
	body hclsyntax.Body
	join []hcl.Expression // the addresses of all files add up
}

func (m *configMerger) add(file *hclsyntax.Body) {
	if join := file.Attributes["join"]; join != nil {
		m.join = append(m.join, join.Expr)
	}
	mergeBody(&m.body, file)
}

// mergeBody adds a later body. Blocks with a label add up, except that those of a plugin are merged.
func mergeBody(into, later *hclsyntax.Body) {
	if into.Attributes == nil {
		into.Attributes = hclsyntax.Attributes{}
	}
	maps.Copy(into.Attributes, later.Attributes)
	into.SrcRange, into.EndRange = later.SrcRange, later.EndRange
	earlier := slices.Clone(into.Blocks)
	for _, block := range later.Blocks {
		i := slices.IndexFunc(earlier, func(b *hclsyntax.Block) bool {
			return b.Type == block.Type && slices.Equal(b.Labels, block.Labels) && (len(b.Labels) == 0 || b.Type == "plugin")
		})
		if i < 0 {
			into.Blocks = append(into.Blocks, block)
			continue
		}
		mergeBody(earlier[i].Body, block.Body)
		earlier = slices.Delete(earlier, i, i+1) // a second such block in one file stays an error
	}
}

func (m *configMerger) decode(conf *Config) hcl.Diagnostics {
	diags := gohcl.DecodeBody(&m.body, configContext, conf)
	if diags.HasErrors() {
		return diags
	}
	conf.Join = nil
	for _, expr := range m.join {
		var addresses []string
		diags = append(diags, gohcl.DecodeExpression(expr, configContext, &addresses)...)
		conf.Join = append(conf.Join, addresses...)
	}
	return diags
}

// warnings names the settings that a reader of a block's last file would overlook.
func (m *configMerger) warnings() (warnings []string) {
	for _, block := range m.body.Blocks {
		last := block.Body.SrcRange.Filename
		if inherited := inheritedSettings(block.Type, block.Body, last); len(inherited) > 0 {
			warnings = append(warnings, fmt.Sprintf("the %s block of %s is merged with settings of earlier files: %s",
				block.Type, last, strings.Join(inherited, ", ")))
		}
	}
	return warnings
}

// inheritedSettings lists the settings below a path that come from another file than last. Lists of blocks are meant to add up.
func inheritedSettings(path string, body *hclsyntax.Body, last string) (settings []string) {
	for _, name := range slices.Sorted(maps.Keys(body.Attributes)) {
		if file := body.Attributes[name].SrcRange.Filename; file != last {
			settings = append(settings, fmt.Sprintf("%s.%s (%s)", path, name, file))
		}
	}
	for _, block := range body.Blocks {
		if len(block.Labels) == 0 || block.Type == "plugin" {
			below := strings.Join(append([]string{path, block.Type}, block.Labels...), ".")
			settings = append(settings, inheritedSettings(below, block.Body, last)...)
		}
	}
	return settings
}
