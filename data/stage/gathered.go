package stage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/data/intact"
	"github.com/sheaf-run/agent/sheaf"
)

// Gathered builds the tree of inputs that the caller writes for one task, and that therefore need no staging.
type Gathered struct {
	mounts *mountBudget

	mu    sync.Mutex
	tree  Tree
	names []string // of tree.stored
}

// NewGathered returns an empty tree. For bindFrom, see [Stager].
func NewGathered(bindFrom int64) *Gathered { return &Gathered{mounts: newMountBudget(bindFrom)} }

// Supply makes an empty file show a large stored one, which it takes over, and reports whether that is possible without a copy. name is
// the name of its input, a slash, and its path there. It may be called concurrently.
func (g *Gathered) Supply(ctx context.Context, name string, f *intact.File, dst *os.File) (bool, error) {
	mounted, err := provide(ctx, f, dst, g.mounts)
	if errors.Is(err, errNeedsCache) {
		return false, nil
	}
	if mounted != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.tree.stored, g.names = append(g.tree.stored, mounted), append(g.names, name)
	}
	return err == nil, err
}

// Tree returns the tree, in which each input is the subdirectory of dir with its name. Close it even after an error.
func (g *Gathered) Tree(dir string, inputs []sheaf.Input) (*Tree, error) {
	for _, in := range inputs {
		m := Mount{Host: filepath.Join(dir, in.Name), Target: in.Mount, ReadOnly: true}
		for i, name := range g.names {
			if rel, isBelow := strings.CutPrefix(name, in.Name+"/"); isBelow {
				m.Files = append(m.Files, BoundFile{Host: g.tree.stored[i].host, Name: rel})
			}
		}
		g.tree.Mounts = append(g.tree.Mounts, m)
		if err := os.MkdirAll(m.Host, 0o755); err != nil { // an input without files
			return &g.tree, err
		}
	}
	return &g.tree, nil
}
