package split

import (
	"context"
	"maps"
	"path/filepath"
	"slices"

	"github.com/sheaf-run/agent/internal/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// noteTargets notes the words that a shell script really redirects its output to. The search takes any ">" for a redirection, because
// stored fingerprints depend on that.
func (p *programScanner) noteTargets(script string) {
	for _, text := range slices.Compact([]string{script, p.expand(script)}) {
		for _, word := range words(shellscript.Targets(text)) {
			p.targets[word] = true
		}
	}
}

// warnUnhashed warns about the files that are named by their absolute paths, and are neither hashed nor targets.
func (p *programScanner) warnUnhashed() {
	for _, name := range slices.Sorted(maps.Keys(p.named)) {
		if p.hashed[name] || isMounted(p.job, name) {
			continue
		}
		if info, err := p.sources.StatHost(name); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			p.warn(untrackedWarning, name)
		}
	}
}

// addJournals hashes the journals of a database, which are beside its real file.
func (p *programScanner) addJournals(ctx context.Context, name string) error {
	if target, err := filepath.EvalSymlinks(name); err == nil {
		name = target
	}
	for _, suffix := range sheaf.JournalSuffixes {
		if suffix == "-shm" { // only an index, which readers write too
			continue
		}
		if err := p.add(ctx, name+suffix, roleData); err != nil {
			return err
		}
	}
	return nil
}
