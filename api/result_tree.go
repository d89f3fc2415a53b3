package api

import (
	"context"
	"io"
	"maps"
	"net/url"
)

// Folder is a page of a directory of a run's merged result. The totals cover all pages.
type Folder struct {
	Entries []FolderEntry `json:"entries"` // of this page
	Names   int           `json:"names"`   // entries of the directory
	Files   int           `json:"files"`   // below it, at any depth
	Size    int64         `json:"size"`    // bytes below it
}

// FolderEntry is a file, link or directory.
type FolderEntry struct {
	Name    string `json:"name"`           // for people: bytes that are not UTF-8 are replaced
	Escaped string `json:"escaped"`        // the exact name, escaped for a query
	Dir     bool   `json:"dir,omitempty"`  // it is a directory
	Link    string `json:"link,omitempty"` // the target, if it is a symbolic link
	Files   int    `json:"files"`          // number of files at or below it
	Size    int64  `json:"size"`           // their bytes
}

// Folder lists a directory of a run's merged result. The path begins with the name of an output; "" lists the outputs.
func (c *Client) Folder(ctx context.Context, run, path string, r Read) (Folder, Meta, error) {
	q := url.Values{"path": {path}}
	maps.Copy(q, r.Params)
	r.Params = q
	return query[Folder](ctx, c, runPath(run, "folder"), r)
}

// MergedFile opens a file of a run's merged result. The path begins with the name of its output.
func (c *Client) MergedFile(ctx context.Context, run, path string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "merged"), url.Values{"path": {path}})
}

// Stdout opens what the partitions of a finished run have printed, in their order.
func (c *Client) Stdout(ctx context.Context, run string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "stdout"), url.Values{})
}

// ResultsCSV opens the table of outcomes of a finished run over rows or a sweep.
func (c *Client) ResultsCSV(ctx context.Context, run string) (io.ReadCloser, error) {
	return c.open(ctx, runPath(run, "results.csv"), url.Values{})
}
