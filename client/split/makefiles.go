package split

import (
	"context"

	"github.com/sheaf-run/agent/internal/scriptscan"
)

// noteMakefile queues a file that a job is sent or names, if it is a makefile.
func (p *programScanner) noteMakefile(name string, content []byte) {
	if scriptscan.IsMakefile(name) && isText(content) {
		p.makefiles = append(p.makefiles, scriptscan.TrimRecipes(string(content)))
	}
}

// searchMakefiles searches makefiles like the job's own scripts. It comes last, so that it changes the digest only if it finds more files.
func (p *programScanner) searchMakefiles(ctx context.Context) error {
	for i := len(p.scripts); i < len(p.scripts) || len(p.makefiles) > 0; i++ {
		if i == len(p.scripts) {
			text := p.expand(p.makefiles[0])
			p.noteTargets(text)
			for _, m := range assignedPath.FindAllStringSubmatch(text, -1) {
				p.mayWrite[m[1]] = true
			}
			p.scripts, p.makefiles = append(p.scripts, script{content: text, words: words(text), expanded: true}), p.makefiles[1:]
		}
		if err := p.search(ctx, p.scripts[i]); err != nil {
			return err
		}
	}
	return nil
}
