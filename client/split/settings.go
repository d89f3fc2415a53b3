package split

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxSettingPrefixes bounds the paths of one configuration file that are tried as a glob or prefix: each may list a directory.
const maxSettingPrefixes = 64

var (
	settingsExts   = []string{".cfg", ".conf", ".ini", ".json", ".toml", ".yaml", ".yml"}
	settingComment = regexp.MustCompile(`(?m)^\s*;.*|(^|\s)#.*`)
	// spacedValue matches the rest of a line that is an absolute path with a space, and has no quotes.
	spacedValue = regexp.MustCompile(`(?m)[:=-][ \t]*(/\S* .*\S)\s*$`)
)

// noteText queues the content of a file for searchSettings, if it is a configuration file, or else for warnTexts.
func (p *programScanner) noteText(name string, content []byte, program bool) {
	p.noteMakefile(name, content)
	if slices.Contains(settingsExts, strings.ToLower(path.Ext(name))) && isText(content) {
		p.settings = append(p.settings, string(content))
	} else if !program && !p.listOnly && len(p.texts) < maxTexts && isSearchedText(name, int64(len(content))) {
		p.texts = append(p.texts, slices.Clone(content[:min(len(content), maxTextBytes)]))
	}
}

// searchSettings treats the absolute paths in configuration files like those that a script assigns: programs are hashed, and other files
// and directories get a warning. It comes last, so that it changes the digest only if it finds further programs.
func (p *programScanner) searchSettings(ctx context.Context) error {
	for searched := len(p.scripts); len(p.settings) > 0; p.settings = p.settings[1:] {
		for i, name := range p.settingPaths(p.expand(p.settings[0])) {
			if _, done := p.checked[name]; done || isSystemPath(name) || isMounted(p.job, name) {
				continue
			}
			if err := p.add(ctx, name, roleMayWrite); err != nil {
				return err
			}
			if p.noteDir(name); i < maxSettingPrefixes {
				p.warnPattern(name)
				p.warnPrefix(name)
			}
		}
		for ; searched < len(p.scripts); searched++ {
			if err := p.search(ctx, p.scripts[searched]); err != nil {
				return err
			}
		}
	}
	return nil
}

// settingPaths returns the absolute paths in a configuration file.
func (p *programScanner) settingPaths(content string) (names []string) {
	content = settingComment.ReplaceAllString(content, "")
	for _, word := range words(content) {
		if word = strings.Trim(word, "[]"); !strings.Contains(word, "{") {
			word = strings.TrimRight(word, "]}")
		}
		if path.IsAbs(word) {
			names = append(names, path.Clean(word))
		}
	}
	for _, m := range spacedValue.FindAllStringSubmatch(content, maxSettingPrefixes) {
		if _, err := p.sources.StatHost(m[1]); err == nil {
			names = append(names, path.Clean(m[1]))
		}
	}
	return names
}
