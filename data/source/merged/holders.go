package merged

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// Holders returns how many bytes of a file each node stores. Of a directory it counts only the first files.
func (s *Source) Holders(ctx context.Context, rel string, isDir bool) (map[sheaf.NodeID]int64, error) {
	f, idx, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	if isDir && rel != "" {
		rel += "/"
	}
	bytes, files := map[sheaf.NodeID]int64{}, 0
	err = idx.scanFrom(f, rel, func(meta *sheaf.File) (more bool, err error) {
		isWanted := meta.Path == rel || isDir && strings.HasPrefix(meta.Path, rel)
		if !isWanted {
			return false, nil
		}
		for _, p := range meta.Parts {
			if s.cfg.Locate != nil {
				if p.Node, err = s.cfg.Locate(ctx, p); err != nil {
					return false, err
				}
			}
			bytes[p.Node] += p.Size
		}
		files++
		return isDir && files < blockLines, nil
	})
	return bytes, err
}
