package journal

import (
	"debug/elf"
	"path/filepath"
	"slices"
	"strings"
)

// addLibraries adds the user's own shared libraries that a compiled program or library is linked against.
func (s *codeSearch) addLibraries(path string) {
	realPath := s.resolve(path)
	if realPath == "" || s.linked[realPath] {
		return
	}
	s.linked[realPath] = true
	f, err := elf.Open(path)
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }() // only read
	values := func(tag elf.DynTag) []string {
		list, _ := f.DynString(tag) // what is malformed cannot be loaded either
		return list
	}
	searchPath := strings.Join(slices.Concat(values(elf.DT_RPATH), []string{s.getenv("LD_LIBRARY_PATH")}, values(elf.DT_RUNPATH)), ":")
	origin := strings.NewReplacer("$ORIGIN", filepath.Dir(realPath), "${ORIGIN}", filepath.Dir(realPath))
	for _, name := range values(elf.DT_NEEDED) {
		dirs := strings.Split(searchPath, ":")
		if strings.Contains(name, "/") {
			dirs = []string{""}
		}
		for _, dir := range dirs { // all of them, since the libraries of a library may be found in another order
			library := s.clean(filepath.Join(origin.Replace(dir), name))
			if _, known := s.roles[library]; !known && s.resolve(library) != "" && !s.isItem(library) {
				s.addFile(library, false)
			}
		}
	}
}
