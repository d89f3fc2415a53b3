package items

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf/glob"
	"github.com/sheaf-run/agent/sheaf/subpath"
)

// descent is the walk of one **. It follows links only after all real directories, so that it enters each directory once, and by its
// own name if possible.
type descent struct {
	links   []string          // links to directories that have yet to be followed
	roots   map[string]string // maps the real paths of the start and of the followed links to their names; nil until a link is followed
	aliases []alias
}

// alias is a second name of a directory that a walk has entered.
type alias struct{ name, entered string }

// descend matches segments, which begin with **, in dir.
func (w *walker) descend(ctx context.Context, dir string, segments []glob.Segment) error {
	d, before := &descent{}, len(w.list.values)
	if err := w.scan(ctx, dir, "", segments, d); err != nil || len(d.links) == 0 {
		return err
	}
	start := realPath(dir)
	d.roots = map[string]string{start: dir}
	var outside []string
	for len(d.links) > 0 {
		links := slices.Sorted(slices.Values(d.links))
		d.links = nil
		for _, link := range links {
			target := realPath(link)
			if first, ok := d.entered(target); ok {
				d.aliases = append(d.aliases, alias{name: link, entered: first})
				continue
			}
			count := len(w.list.values)
			if err := w.scan(ctx, link, target, segments, d); err != nil {
				return err
			}
			d.roots[target] = link
			_, inside := subpath.Cut(target, start)
			if !inside && len(w.list.values) > count {
				outside = append(outside, link)
			}
		}
	}
	w.outside = append(w.outside, outside...)
	found := w.list.values[before:]
	slices.Sort(found)
	for _, a := range d.aliases { // an alias matters only if its directory has items
		i, _ := slices.BinarySearch(found, a.entered)
		if i < len(found) && strings.HasPrefix(found[i], a.entered) {
			w.skipped = append(w.skipped, a.name)
		}
	}
	return nil
}

// entered returns the name by which the walk has entered a real path, if it has.
func (d *descent) entered(path string) (name string, ok bool) {
	rest := ""
	for {
		if root, ok := d.roots[path]; ok {
			return root + rest, true
		}
		parent, base := filepath.Dir(path), filepath.Base(path)
		if parent == path || base[0] == '.' {
			return "", false
		}
		f, err := os.Open(parent)
		if err != nil { // the walk could not read it either
			return "", false
		}
		_ = f.Close() // nothing was read
		path, rest = parent, base+"/"+rest
	}
}

// realPath returns the absolute path without links of a directory, which is empty or ends with a slash.
func realPath(dir string) string {
	if cwd, err := os.Getwd(); err == nil && !filepath.IsAbs(dir) {
		dir = cwd + "/" + dir // Join would resolve .. before the links
	}
	if path, err := filepath.EvalSymlinks(dir); err == nil {
		return path
	}
	return filepath.Clean(dir)
}

// warnLinks reports the links that ** has not followed, and those that have led it out of its directory.
func (w *walker) warnLinks(glob string) {
	warn := func(links []string, format string) {
		slices.Sort(links)
		links = slices.Compact(links)
		if len(links) == 0 {
			return
		}
		names := strings.Trim(fmt.Sprintf("%q", links[:min(len(links), maxWarnings)]), "[]")
		if len(links) > maxWarnings {
			names += " …"
		}
		w.list.warnf(format, phrase.ShellQuote(glob), phrase.Count(len(links), "link"), names)
	}
	warn(w.skipped, "%s enters each directory once, and skips %s to what it has under another name: %s")
	warn(w.outside, "%s takes items from behind %s out of its directory, where find would not look: %s")
}
