package httpapi

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/sheaf"
)

// directoryToken is the content of a page token. Only the first page reads the whole directory, and passes its totals on.
type directoryToken struct {
	From   []byte // the page's first name, with a slash if it is a directory
	Result string // the beginning of the digest of the result that the totals are of
	Names  int
	Files  int
	Size   int64
}

// directory lists a page of a directory of the merged result. It streams a part of the manifest, and keeps only that page.
func (a *API) listDirectory(ctx context.Context, in *struct {
	RunRead
	Path      string `query:"path" maxLength:"4200" doc:"name of an output and a directory within it; empty lists the outputs"`
	Prefix    string `query:"prefix" maxLength:"256" doc:"only names with this prefix"`
	PerPage   int    `query:"per_page" minimum:"0" maximum:"10000" doc:"entries per page; default: 100"`
	NextToken string `query:"next_token" maxLength:"8000" doc:"the X-Sheaf-NextToken header of the previous page"`
}) (*Body[api.Folder], error) {
	p := PageParams{PerPage: in.PerPage, NextToken: in.NextToken}
	key, err := p.from()
	if err != nil {
		return nil, err
	}
	var cursor directoryToken
	if key != "" && json.Unmarshal([]byte(key), &cursor) != nil {
		return nil, errForeignPageToken
	}
	snap, run, headers, err := a.lookup(ctx, in.ReadParams, in.RunParams)
	if err != nil {
		return nil, err
	}
	page := &directoryPage{
		Folder: api.Folder{Entries: []api.FolderEntry{}},
		dir:    strings.TrimPrefix(strings.Trim(in.Path, "/")+"/", "/"), prefix: in.Prefix, from: string(cursor.From), size: p.size(),
	}
	if len(run.Job.Results()) == 0 || hasEmptyResult(run) {
		return &Body[api.Folder]{headers, page.Folder}, nil
	}
	result := hex.EncodeToString(run.Result.Digest[:8])
	page.counted = cursor.Result == result
	if page.counted {
		page.Names, page.Files, page.Size = cursor.Names, cursor.Files, cursor.Size
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stream, node, err := a.openMergedManifest(ctx, snap, run, page.paths())
	if err != nil {
		return nil, err
	}
	if err := outputs.ScanSizes(readPieces(node, stream.Recv), page.add); err != nil {
		return nil, withLossHint(run, err)
	}
	if page.next != "" {
		next, err := json.Marshal(directoryToken{[]byte(page.next), result, page.Names, page.Files, page.Size})
		if err != nil {
			return nil, err
		}
		headers.NextToken = pageToken(string(next))
	}
	return &Body[api.Folder]{headers, page.Folder}, nil
}

// directoryPage gathers a page from the files of a manifest, in which those of a directory follow each other.
type directoryPage struct {
	api.Folder
	dir     string // with its output and a final slash; "" for the list of outputs
	prefix  string
	from    string // the first name, as in directoryToken
	size    int    // of a full page
	counted bool   // the totals are known

	last string // the name of the last file
	next string // from of the next page
}

// paths returns the part of the manifest that the page needs; nil for all of it.
func (p *directoryPage) paths() *wire.ResultPaths {
	output, within, ok := strings.Cut(p.dir, "/")
	if !ok {
		return nil
	}
	paths := &wire.ResultPaths{Output: output, From: []byte(within + p.prefix), Before: prefixEnd(within + p.prefix)}
	if p.counted {
		paths.From = []byte(within + max(p.prefix, p.from))
	}
	return paths
}

// prefixEnd returns the least path that is greater than all with this prefix; nil if there is none.
func prefixEnd(prefix string) []byte {
	for b := []byte(prefix); len(b) > 0; b = b[:len(b)-1] {
		b[len(b)-1]++
		if b[len(b)-1] != 0 {
			return b
		}
	}
	return nil
}

// add takes the next file, and reports whether more are needed.
func (p *directoryPage) add(f sheaf.File) bool {
	rel, ok := strings.CutPrefix(f.Output+"/"+f.Path, p.dir)
	if !ok || !strings.HasPrefix(rel, p.prefix) {
		return true
	}
	name, _, isDir := strings.Cut(rel, "/")
	key, isNewName := rel[:min(len(name)+1, len(rel))], name != p.last
	p.last = name
	if !p.counted {
		p.Files, p.Size = p.Files+1, p.Size+f.Size
		if isNewName {
			p.Names++
		}
	}
	switch {
	case p.next != "", len(p.Entries) == 0 && p.precedes(key):
		return true
	case isNewName && len(p.Entries) == p.size:
		p.next = key
		return !p.counted
	case isNewName:
		p.Entries = append(p.Entries, api.FolderEntry{Name: name, Escaped: url.QueryEscape(name), Dir: isDir})
	}
	e := &p.Entries[len(p.Entries)-1]
	e.Files, e.Size = e.Files+1, e.Size+f.Size
	if !isDir {
		e.Link = f.Link
	}
	return true
}

// precedes reports whether a name sorts before the page, given that all earlier ones do. Outputs are not sorted by name.
func (p *directoryPage) precedes(key string) bool {
	if p.dir == "" {
		return p.from != "" && key != p.from
	}
	return key < p.from
}
