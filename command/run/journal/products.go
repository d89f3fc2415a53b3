package journal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unicode"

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
	return product{path, statFiles([]string{path}, false).stamp.Visible}
}

func (p product) entry(item string) *part {
	return &part{Key: productPrefix + item + "\x00" + p.path, Role: roleProduct, Generated: true, Stamp: stamp{Visible: p.visible}}
}

func (p product) hasChanged() bool {
	return statProduct(p.path) != p || p.visible == 0 && isGone(p.path)
}

// recordProducts searches beside the items, in the working directory, and in the directories that the command names.
func (j *Journal) recordProducts() {
	if j.file == nil || !j.plan.Files || !j.seeksProducts {
		return
	}
	s := j.paths
	type key struct{ dir, stem string } // dir is "" for any
	count := min(j.plan.Items, maxProducts)
	owners, dirs := make(map[key][]string, 4*count), map[string]bool{} // most names have two stems
	for i := range count {
		name := j.plan.Name(i)
		path := s.clean(name)
		dir := filepath.Dir(path)
		dirs[dir] = false
		for stem := filepath.Base(path); stem != ""; stem = stem[:max(strings.LastIndexByte(stem, '.'), 0)] {
			for _, k := range []key{{dir, stem}, {"", stem}} {
				owners[k] = append(owners[k], name)
			}
		}
	}
	dirs["."] = true // it may have the products of any item
	for word := range j.words.seen {
		if isDir(word) && s.isListable(s.clean(word)) {
			dirs[s.clean(word)] = true
		}
	}
	var records []entry
	for dir, general := range dirs {
		for _, name := range j.listProductDir(dir) {
			var items []string
			isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
			for stem := name; stem != "" && items == nil; stem = stem[:max(strings.LastIndexFunc(stem, isSeparator), 0)] {
				items = owners[key{dir, stem}]
				if items == nil && general {
					items = owners[key{"", stem}]
				}
			}
			path := filepath.Join(dir, name)
			if items == nil || len(items) > maxOwners || len(records) >= maxProducts || s.isItem(path) || s.isOut(path) {
				continue
			}
			if p, ok := j.newProduct(path); ok {
				for _, item := range items {
					records = append(records, p.entry(item))
				}
			}
		}
	}
	j.append(records...)
}

// listProductDir returns the names in a directory that may be those of products.
func (j *Journal) listProductDir(dir string) []string {
	info, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	if _, changed := deps.InodeState(info); info.Size() > largeDirBytes && changed <= j.started && j.killed == (period{}) {
		return j.formerProducts[dir] // tasks may have overwritten them
	}
	return deps.Disk{}.Names(dir)
}

// newProduct returns the file or directory at a path as a product, if it was written during this run or the killed one before it.
func (j *Journal) newProduct(path string) (p product, ok bool) {
	info, err := os.Lstat(path)
	if err != nil {
		return p, false
	}
	if _, changed := deps.InodeState(info); changed <= j.started && !j.killed.has(changed) || j.paths.isIgnored(path) {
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

// compareProducts says why an item has to run again for the sake of its products, or returns "". They are not worth modifying it twice.
func (r *revision) compareProducts(m *member) (reason string) {
	for _, p := range r.products[m.Name] {
		switch {
		case m.Modified || !p.hasChanged() || r.paths.isIgnored(p.path):
		case isGone(p.path):
			return fmt.Sprintf("%q is gone", p.path)
		default:
			return fmt.Sprintf("%q changed", p.path)
		}
	}
	return ""
}

// carryProducts carries the products of a success over to this run.
func (r *revision) carryProducts(s *success) {
	for _, m := range s.Members {
		for _, p := range r.products[m.Name] {
			if r.opts.Mode == OnlyFailed || s.Unlisted || !isGone(p.path) {
				r.put(p.entry(m.Name))
			}
		}
	}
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
