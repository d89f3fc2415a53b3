package via

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/internal/phrase"
)

// checkItems names what the command would find here, but will not on the host. state is from before the push.
func (p *preparation) checkItems(state comparison) error {
	var withheld, missing, links phrase.Examples
	for _, name := range state.Withheld() {
		withheld.Add(name)
	}
	p.ui.Warn(withheld.AppendTo(nil, "not sending %s, which vanished on the host during a run\n"+
		"touch these files to send them again, or delete them")...)

	absent, err := p.findAbsentItems(state)
	if err != nil {
		return err
	}
	p.lacksItems = len(absent) > 0 || withheld.String() != ""
	for _, item := range absent {
		missing.Add(item)
		if link := findLink(state.Here, item); link != "" {
			links.Add(link)
		}
	}
	switch {
	case links.String() != "":
		return exit.Usagef("%s lacks the items %s, because links travel without their targets: %s\n"+
			"put the files below this directory, or name them by their absolute paths on the host", p.hostName(), missing, links)
	case len(absent) > 0:
		return exit.Errorf(exit.Failure, "%s lacks the items %s, which cannot be sent now\n"+
			"repeat the command when no other is running there", p.hostName(), missing)
	}
	return nil
}

// findAbsentItems returns the items here that the host lacks. It asks only about those that have not travelled under their own paths.
func (p *preparation) findAbsentItems(state comparison) ([]string, error) {
	slices.Sort(p.absent)
	var doubtful []string
	for _, item := range p.syncer.named.Items {
		kind := state.Here[item].Kind
		_, hasVanished := slices.BinarySearch(p.absent, item)
		isSent := kind == mirror.Dir || kind == mirror.File && state.Class(item, false) != mirror.OnlyFetched
		if isSent && !hasVanished || state.IsWithheld(item) {
			continue
		}
		if info, err := os.Stat(item); err == nil && !p.isRedirect(info) {
			doubtful = append(doubtful, item)
		}
	}
	if len(doubtful) == 0 {
		return nil, nil
	}
	return p.client.Absent(doubtful)
}

func (p *preparation) isRedirect(info fs.FileInfo) bool {
	return slices.ContainsFunc(redirects(p.ui), func(r fs.FileInfo) bool { return os.SameFile(r, info) })
}

// findLink returns the link at or above a path, or "".
func findLink(here mirror.Listing, p string) string {
	for ; p != path.Dir(p); p = path.Dir(p) {
		if here[p].Kind == mirror.Link {
			return p
		}
	}
	return ""
}
