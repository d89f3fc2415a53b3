package items

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/output"
)

// descent is the walk of one **. It follows links after all real directories, so that it enters each directory once, and by its own name
// if it can.
type descent struct {
	links []string          // to directories; they have yet to be followed
	roots map[string]string // the names of the start and of the followed links, by their real paths; nil until a link is followed
	again [][2]string       // names that were not entered, each with the name that was
}

// descend matches segments, which begin with **, in dir.
func (w *walker) descend(ctx context.Context, dir string, segments []segment) error {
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
				d.again = append(d.again, [2]string{link, first})
				continue
			}
			count := len(w.list.values)
			if err := w.scan(ctx, link, target, segments, d); err != nil {
				return err
			}
			d.roots[target] = link
			if _, inside := below(start, target); !inside && len(w.list.values) > count {
				outside = append(outside, link)
			}
		}
	}
	w.outside = append(w.outside, outside...)
	found := w.list.values[before:]
	slices.Sort(found)
	for _, names := range d.again { // only those that would have added items matter
		if i, _ := slices.BinarySearch(found, names[1]); i < len(found) && strings.HasPrefix(found[i], names[1]) {
			w.skipped = append(w.skipped, names[0])
		}
	}
	return nil
}

// entered returns the name by which the walk has entered a real path, if it has.
func (d *descent) entered(path string) (name string, ok bool) {
	for rest := ""; ; {
		if root, ok := d.roots[path]; ok {
			return root + rest, true
		}
		parent, base := filepath.Dir(path), filepath.Base(path)
		if parent == path || base[0] == '.' {
			return "", false
		}
		f, err := os.Open(parent)
		if err != nil { // so the walk has not seen what is in it
			return "", false
		}
		_ = f.Close() // not used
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

// warnLinks tells where ** has not followed a link, and where one has led it elsewhere.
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
		w.list.Warnings = append(w.list.Warnings, fmt.Sprintf(format, output.ShellQuote(glob), output.Count(len(links), "link"), names))
	}
	warn(w.skipped, "%s enters each directory once, and skips %s to what it has under another name: %s")
	warn(w.outside, "%s takes items from behind %s out of its directory, where find would not look: %s")
}
