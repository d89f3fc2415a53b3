package untraced

import (
	"iter"
	"path/filepath"
	"strings"

	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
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

// Product is a product in its state at the end of its run.
type Product struct {
	Path    string
	visible uint64 // see stamp.Stamp; 0 for a directory
}

func statProduct(path string) Product {
	return Product{path, stamp.StatFile(path).Stamp.Visible}
}

// Entry returns the product of an item as an entry of the journal.
func (p Product) Entry(item string) *journal.Part {
	return &journal.Part{Key: productPrefix + item + "\x00" + p.Path, Role: journal.RoleProduct, Generated: true,
		Stamp: stamp.Stamp{Visible: p.visible}}
}

func (p Product) hasChanged() bool {
	return statProduct(p.Path) != p || (p.visible == 0 && runpath.IsGone(p.Path))
}

// ProductSearch finds the products of a run when it ends.
type ProductSearch struct {
	Paths   *runpath.Paths
	Started int64               // the run
	Needed  bool                // there may be some that are not recorded
	former  map[string][]string // see namesByDir
	killed  journal.Period      // the earlier run, if it did not end
}

// Follow continues the search of the earlier runs.
func (s *ProductSearch) Follow(earlier *Fallback) {
	s.former = namesByDir(earlier.Products)
	if h := earlier.history; h.Exists() && !h.Ended && h.Unwatched {
		s.killed, s.Needed = h.LastRun(), true
	}
}

// Find searches beside the items, which are files, in the working directory, and in the directories that words of the command name.
func (s *ProductSearch) Find(items int, itemName func(int) string, words iter.Seq[string]) (entries []journal.Entry) {
	if !s.Needed {
		return nil
	}
	paths := s.Paths
	owners, dirs := s.indexItems(items, itemName)
	dirs["."] = true
	for word := range words {
		if runpath.IsDir(word) && paths.IsListable(paths.Clean(word)) {
			dirs[paths.Clean(word)] = true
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
					entries = append(entries, p.Entry(item))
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
func (s *ProductSearch) indexItems(items int, itemName func(int) string) (owners stemIndex, dirs map[string]bool) {
	count := min(items, maxProducts)
	owners, dirs = make(stemIndex, 4*count), map[string]bool{} // most names have two stems
	for item := range count {
		name := itemName(item)
		path := s.Paths.Clean(name)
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
func (s *ProductSearch) list(dir string) []string {
	info, err := netfs.Stat(dir)
	if err != nil {
		return nil
	}
	hasNoNewNames := deps.ChangeTime(info) <= s.Started && s.killed == journal.Period{}
	if hasNoNewNames && info.Size() > largeDirBytes {
		return s.former[dir] // tasks may have overwritten them
	}
	return deps.Disk{}.Names(dir)
}

// newProduct returns the file or directory at a path as a product, if it was written during this run or the killed one before it.
func (s *ProductSearch) newProduct(path string) (p Product, ok bool) {
	paths := s.Paths
	if paths.IsItem(path) || paths.IsOut(path) {
		return p, false
	}
	info, err := netfs.Lstat(path)
	if err != nil {
		return p, false
	}
	isNew := deps.ChangeTime(info) > s.Started || s.killed.Has(deps.ChangeTime(info))
	if !isNew || paths.IsIgnored(path) {
		return p, false
	}
	if !info.Mode().IsRegular() {
		return statProduct(path), info.IsDir() || runpath.IsInput(path)
	}
	var files stamp.Set
	files.AddFile(path, "", info)
	return Product{path, files.Stamp.Visible}, runpath.IsInput(path)
}

// loadProducts returns the products of earlier runs by their items.
func loadProducts(h *journal.History) map[string][]Product {
	products := map[string][]Product{}
	for key, f := range h.Parts {
		if f.Role == journal.RoleProduct {
			item, path, _ := strings.Cut(strings.TrimPrefix(key, productPrefix), "\x00")
			products[item] = append(products[item], Product{path, f.Stamp.Visible})
		}
	}
	return products
}

// namesByDir returns the names of products by their directories.
func namesByDir(products map[string][]Product) map[string][]string {
	names := map[string][]string{}
	for _, list := range products {
		for _, p := range list {
			names[filepath.Dir(p.Path)] = append(names[filepath.Dir(p.Path)], filepath.Base(p.Path))
		}
	}
	return names
}
