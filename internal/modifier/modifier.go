// Package modifier defines the parts of a path that a placeholder can select, as in {/.}.
package modifier

import "strings"

// Modifier selects a part of a path. It is written before the closing brace of a placeholder.
type Modifier string

// The modifiers.
const (
	None     Modifier = ""
	Name     Modifier = "/"
	Dir      Modifier = "//"
	Stem     Modifier = "."
	NameStem Modifier = "/."
)

// All lists the modifiers other than None, each before those that it ends with.
var All = []Modifier{NameStem, Dir, Name, Stem}

// Cut splits the content of a placeholder, such as "1/.", into a name and a modifier.
func Cut(content string) (name string, m Modifier) {
	for _, m := range All {
		if name, ok := strings.CutSuffix(content, string(m)); ok {
			return name, m
		}
	}
	return content, None
}

// Reference returns the name under which a job refers to this part of its item.
func (m Modifier) Reference() string {
	switch m {
	case Name:
		return "item.name"
	case Dir:
		return "item.dir"
	case Stem:
		return "item.stem"
	case NameStem:
		return "item.name_stem"
	}
	return "item.path"
}

// Apply returns this part of a path. It does not clean the path, because it may be a URL.
func (m Modifier) Apply(path string) string {
	switch m {
	case Name:
		return baseName(path)
	case Dir:
		return dirName(path)
	case Stem:
		return stem(path)
	case NameStem:
		return stem(baseName(path))
	}
	return path
}

func baseName(p string) string {
	p = strings.TrimRight(p, "/")
	return p[strings.LastIndexByte(p, '/')+1:]
}

func dirName(p string) string {
	switch i := strings.LastIndexByte(strings.TrimRight(p, "/"), '/'); {
	case i < 0 && !strings.HasPrefix(p, "/"):
		return "."
	case i <= 0:
		return "/"
	default:
		return p[:i]
	}
}

// stem drops the extension. A name such as ".profile" has none.
func stem(p string) string {
	name := p[strings.LastIndexByte(p, '/')+1:]
	if dot := strings.LastIndexByte(name, '.'); dot > 0 {
		return p[:len(p)-len(name)+dot]
	}
	return p
}
