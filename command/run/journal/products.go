package journal

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
)

// A product is an output that the command need not name, such as that of gzip -k: it was written during a run, and its name begins with
// the stem of an item.

const (
	// productPrefix precedes the name of an item, a NUL and the path of its product.
	productPrefix = "\x00product"
	// maxProducts bounds the items whose products are searched, and the products.
	maxProducts = 20_000
	// maxOwners is the number of items with one stem beyond which the stem explains nothing.
	maxOwners = 8
)

// product is a product in its state at the end of its run.
type product struct {
	path    string
	visible uint64 // see stamp; 0 for a directory
}

func statProduct(path string) product {
	return product{path, statFiles([]string{path}, false).stamp.Visible}
}

func (p product) entry(item string) *codeFile {
	return &codeFile{Path: productPrefix + item + "\x00" + p.path, Role: roleProduct, Generated: true, Stamp: stamp{Visible: p.visible}}
}

func (p product) hasChanged() bool {
	return statProduct(p.path) != p || p.visible == 0 && isGone(p.path)
}

// recordProducts searches beside the items, in the working directory, and in the directories that the command names.
// It returns their paths.
func (j *Journal) recordProducts() map[string]bool {
	found := map[string]bool{}
	if j.file == nil || !j.plan.Files || !j.seeksProducts {
		return found
	}
	s := j.named.search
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
	for word := range s.words {
		if isDir(word) && s.isListable(s.clean(word)) {
			dirs[s.clean(word)] = true
		}
	}
	var records []entry
	for dir, general := range dirs {
		entries, _ := os.ReadDir(dir) // tasks cannot read it either
		for _, e := range entries {
			var items []string
			isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }
			for stem := e.Name(); stem != "" && items == nil; stem = stem[:max(strings.LastIndexFunc(stem, isSeparator), 0)] {
				if items = owners[key{dir, stem}]; items == nil && general {
					items = owners[key{"", stem}]
				}
			}
			path := filepath.Join(dir, e.Name())
			if items == nil || len(items) > maxOwners || len(found) >= maxProducts || s.isItem(path) || s.isOut(path) {
				continue
			}
			if p, ok := j.newProduct(path); ok {
				found[path] = true
				for _, item := range items {
					records = append(records, p.entry(item))
				}
			}
		}
	}
	j.append(records...)
	return found
}

// newProduct returns the file or directory at a path as a product, if it was written during this run or the killed one before it.
func (j *Journal) newProduct(path string) (p product, ok bool) {
	info, err := os.Lstat(path)
	if err != nil {
		return p, false
	}
	if _, changed := inodeState(info); changed <= j.started && !j.killed.has(changed) || j.byUser(path, changed) {
		return p, false
	}
	if !info.Mode().IsRegular() {
		return statProduct(path), info.IsDir() || isInput(path)
	}
	var files fileSet
	files.addFile(path, "", info)
	return product{path, files.stamp.Visible}, isInputFile(info)
}

// loadProducts returns the products of earlier runs by their items.
func (h *history) loadProducts() map[string][]product {
	products := map[string][]product{}
	for key, f := range h.code {
		if f.Role == roleProduct {
			item, path, _ := strings.Cut(strings.TrimPrefix(key, productPrefix), "\x00")
			products[item] = append(products[item], product{path, f.Stamp.Visible})
		}
	}
	return products
}

// hasProducts reports whether an item need not run again for the sake of its products. They are not worth modifying it twice.
func (r *revision) hasProducts(m *member) bool {
	i := slices.IndexFunc(r.products[m.Name], product.hasChanged)
	if i >= 0 && !m.Modified {
		r.derived.add(r.products[m.Name][i].path)
	}
	return i < 0 || m.Modified
}

// carryOutputs carries the products of a success that still counts over to this run, and notes which of all its outputs are gone.
func (r *revision) carryOutputs(s *success) {
	var paths []string
	for _, m := range s.Members {
		for _, p := range r.products[m.Name] {
			if paths = append(paths, p.path); r.opts.Mode == OnlyFailed || !isGone(p.path) {
				r.put(p.entry(m.Name))
			}
		}
		for _, f := range m.Named {
			if r.opts.Mode != OnlyFailed || !f.Written || f.Count != 1 {
				continue
			}
			if globs := r.namedGlobs(r.find(m.Name, m.Repeat)); f.Index < int64(len(globs)) && !strings.ContainsAny(globs[f.Index], "*?[") {
				paths = append(paths, filepath.Clean(unescape(globs[f.Index])))
			}
		}
	}
	if r.opts.Mode == OnlyFailed {
		for _, name := range s.Outputs {
			paths = append(paths, r.outputPath(name))
		}
	}
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if isGone(path) {
			r.missing.add(path)
		}
	}
}
