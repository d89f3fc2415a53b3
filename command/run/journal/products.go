package journal

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/deps"
)

// A product is an output of a task without a trace that the command need not name, such as that of gzip -k: it was written during a run,
// and its name begins with the stem of an item.

const (
	// productPrefix precedes the name of an item, a NUL and the path of its product.
	productPrefix = "\x00product"
	// maxProducts bounds the items whose products are searched, and the products.
	maxProducts = 20_000
	// maxOwners is the number of items with one stem beyond which the stem explains nothing.
	maxOwners = 8
	// largeDirBytes is the size of a directory with a few thousand names. One that is larger is read only if it has changed.
	largeDirBytes = 64 << 10
)

// product is a product in its state at the end of its run.
type product struct {
	path    string
	visible uint64 // see stamp; 0 for a directory
}

func statProduct(path string) product {
	return product{path, statFile(path).stamp.Visible}
}

func (p product) entry(item string) *part {
	return &part{Key: productPrefix + item + "\x00" + p.path, Role: roleProduct, Generated: true, Stamp: stamp{Visible: p.visible}}
}

func (p product) hasChanged() bool {
	return statProduct(p.path) != p || (p.visible == 0 && isGone(p.path))
}

// productSearch finds the products of a run when it ends.
type productSearch struct {
	run    *run
	needed bool                // there may be some that are not recorded
	former map[string][]string // see namesByDir
	killed period              // the earlier run, if it did not end
}

// find searches beside the items, in the working directory, and in the directories that the command names.
func (s *productSearch) find() (entries []entry) {
	if !s.needed || !s.run.plan.Files {
		return nil
	}
	paths := s.run.paths
	owners, dirs := s.indexItems()
	dirs["."] = true
	for word := range s.run.words.seen {
		if isDir(word) && paths.isListable(paths.clean(word)) {
			dirs[paths.clean(word)] = true
		}
	}
	for dir, forAnyItem := range dirs {
		for _, name := range s.list(dir) {
			items := owners.find(dir, name, forAnyItem)
			if len(items) == 0 || len(items) > maxOwners || len(entries) >= maxProducts {
				continue
			}
			if p, ok := s.newProduct(filepath.Join(dir, name)); ok {
				for _, item := range items {
					entries = append(entries, p.entry(item))
				}
			}
		}
	}
	return entries
}

// stemIndex has the names of items by each of their stems.
type stemIndex map[stemKey][]string

type stemKey struct{ dir, stem string } // dir is "" for any

// indexItems returns the index, and the directories of the items. Their value is false: they have only the products of their own items.
func (s *productSearch) indexItems() (owners stemIndex, dirs map[string]bool) {
	count := min(s.run.plan.Items, maxProducts)
	owners, dirs = make(stemIndex, 4*count), map[string]bool{} // most names have two stems
	for item := range count {
		name := s.run.plan.Name(item)
		path := s.run.paths.clean(name)
		dir := filepath.Dir(path)
		dirs[dir] = false
		for stem := filepath.Base(path); stem != ""; stem = strings.TrimSuffix(stem, filepath.Ext(stem)) {
			for _, key := range []stemKey{{dir, stem}, {"", stem}} {
				owners[key] = append(owners[key], name)
			}
			if filepath.Ext(stem) == "" {
				break
			}
		}
	}
	return owners, dirs
}

// find returns the items with the longest stem that begins a file's name. Those in the file's directory are preferred.
func (x stemIndex) find(dir, name string, forAnyItem bool) []string {
	for stem := name; stem != ""; {
		items := x[stemKey{dir, stem}]
		if items == nil && forAnyItem {
			items = x[stemKey{"", stem}]
		}
		if items != nil {
			return items
		}
		stem = stem[:max(strings.LastIndexFunc(stem, isSeparator), 0)]
	}
	return nil
}

// list returns the names in a directory that may be those of products.
func (s *productSearch) list(dir string) []string {
	info, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	hasNoNewNames := changeTime(info) <= s.run.started && s.killed == period{}
	if hasNoNewNames && info.Size() > largeDirBytes {
		return s.former[dir] // tasks may have overwritten them
	}
	return deps.Disk{}.Names(dir)
}

// newProduct returns the file or directory at a path as a product, if it was written during this run or the killed one before it.
func (s *productSearch) newProduct(path string) (p product, ok bool) {
	paths := s.run.paths
	if paths.isItem(path) || paths.isOut(path) {
		return p, false
	}
	info, err := os.Lstat(path)
	if err != nil {
		return p, false
	}
	isNew := changeTime(info) > s.run.started || s.killed.has(changeTime(info))
	if !isNew || paths.isIgnored(path) {
		return p, false
	}
	if !info.Mode().IsRegular() {
		return statProduct(path), info.IsDir() || isInput(path)
	}
	var files fileSet
	files.addFile(path, "", info)
	return product{path, files.stamp.Visible}, isInput(path)
}

// loadProducts returns the products of earlier runs by their items.
func (h *history) loadProducts() map[string][]product {
	products := map[string][]product{}
	for key, f := range h.parts {
		if f.Role == roleProduct {
			item, path, _ := strings.Cut(strings.TrimPrefix(key, productPrefix), "\x00")
			products[item] = append(products[item], product{path, f.Stamp.Visible})
		}
	}
	return products
}

// namesByDir returns the names of products by their directories.
func namesByDir(products map[string][]product) map[string][]string {
	names := map[string][]string{}
	for _, list := range products {
		for _, p := range list {
			names[filepath.Dir(p.path)] = append(names[filepath.Dir(p.path)], filepath.Base(p.path))
		}
	}
	return names
}
