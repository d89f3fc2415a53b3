package trace

import (
	"maps"
	"slices"
	"strings"
)

const (
	// maxSingleFiles bounds the files of the same values that a call inherits one by one. The others form sets, so that a value of all
	// items does not make calls quadratic.
	maxSingleFiles = 64
	// maxSpilled is how many files go into such sets, until those of the values that have not recurred meanwhile are dropped.
	maxSpilled = 100_000
)

// valueIndex has what calls have read, by the values of their items in each path. It forgets the values that have not recurred while
// [maxCached] to twice as many others have come.
type valueIndex struct {
	newer, older map[string]*valueFiles // by the values, each followed by a NUL
	spilled      int                    // files since the last trim
}

// valueFiles has what calls have read under the same values.
type valueFiles struct {
	single []namedFile
	// fileGroup has the other files, and all listings.
	fileGroup
	hasLonger bool // other paths have further values after these
	isIdle    bool // no call has had these values since the last trim
}

// get returns the files of a key, or nil.
func (x *valueIndex) get(key string) *valueFiles {
	f := x.newer[key]
	if f == nil {
		if f = x.older[key]; f == nil {
			return nil
		}
		delete(x.older, key)
		x.put(key, f)
	}
	f.isIdle = false
	return f
}

func (x *valueIndex) put(key string, f *valueFiles) {
	if x.newer == nil || len(x.newer) >= maxCached {
		x.older, x.newer = x.newer, map[string]*valueFiles{}
	}
	x.newer[key] = f
}

// ensure returns the files of some values, of which there is at least one.
func (x *valueIndex) ensure(values []string) (f *valueFiles) {
	for i := range values {
		key := strings.Join(values[:i+1], "\x00") + "\x00"
		if f = x.get(key); f == nil {
			f = &valueFiles{}
			x.put(key, f)
		}
		f.hasLonger = f.hasLonger || i+1 < len(values)
	}
	return f
}

func (x *valueIndex) addFile(file namedFile) {
	f := x.ensure(file.values)
	f.single = slices.DeleteFunc(f.single, func(old namedFile) bool { return old.Path == file.Path })
	if len(f.single) < maxSingleFiles {
		f.single = append(f.single, file)
		return
	}
	before := len(f.kept)
	f.add(file.Access)
	if x.spilled += len(f.kept) - before; x.spilled >= maxSpilled {
		x.trim()
	}
}

func (x *valueIndex) addListing(values []string, dir string, l *listing) {
	f := x.ensure(values)
	if f.listings == nil {
		f.listings = map[string]*listing{}
	}
	f.listings[dir] = l
}

// trim drops the sets of idle values.
func (x *valueIndex) trim() {
	x.spilled = 0
	for _, generation := range []map[string]*valueFiles{x.older, x.newer} {
		for _, f := range generation {
			if f.isIdle && f.kept != nil {
				f.layers, f.overflow = layers{}, true
			}
			f.isIdle = true
		}
	}
}

// recall returns what earlier calls have read under values that the present one has too, in a fixed order.
func (x *valueIndex) recall(values itemValues) (found []*valueFiles) {
	if x.newer == nil {
		return nil
	}
	sorted := slices.Sorted(maps.Keys(values.all))
	for prefixes := []string{""}; len(prefixes) > 0; prefixes = prefixes[1:] {
		for _, value := range sorted {
			key := prefixes[0] + value + "\x00"
			if f := x.get(key); f != nil {
				if found = append(found, f); f.hasLonger {
					prefixes = append(prefixes, key)
				}
			}
		}
	}
	return found
}
