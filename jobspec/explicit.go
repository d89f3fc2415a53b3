package jobspec

import (
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// Sets reports whether a jobspec that [Parse] has accepted sets an argument of the job, such as "namespace", or one of a block,
// such as "split", "batch_size". The parsed job does not show that if the value equals the default.
func Sets(src Source, path ...string) bool {
	data, _ := normalize(src.Name, src.Data, MaxJob)
	path = append([]string{"job"}, path...)
	if isJSON(data) {
		if valueOffset(data, "task") >= 0 { // the job itself, not a run
			path = path[1:]
		}
		for _, key := range path {
			offset := valueOffset(data, key)
			if offset < 0 || data[offset] == 'n' { // null
				return false
			}
			data = data[offset:]
		}
		return true
	}
	text, _ := encodeSource(src.Name, data)
	file, _ := hclsyntax.ParseConfig(text, src.Name, hcl.InitialPos)
	body := file.Body.(*hclsyntax.Body)
	for _, name := range path[:len(path)-1] {
		i := slices.IndexFunc(body.Blocks, func(b *hclsyntax.Block) bool { return b.Type == name })
		if i < 0 {
			return false
		}
		body = body.Blocks[i].Body
	}
	return body.Attributes[path[len(path)-1]] != nil
}
