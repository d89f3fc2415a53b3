package workspace

import "path"

// rootPath leads from the directory of a tree to its root. The directories on the way catch what a task writes to .. and ../..
const rootPath = "w/w"

// createdAbove returns the paths that a task has created above the root, except for kept ones.
func (t *Tree) createdAbove() (paths []string) {
	for _, dir := range []string{"..", "../.."} {
		names, _ := t.at(dir).Names() // the comparison reports a tree that cannot be reached
		for _, name := range names {
			if p := path.Join(dir, name); name != path.Base(rootPath) && !t.keptAbove[p] {
				paths = append(paths, p)
			}
		}
	}
	return paths
}
