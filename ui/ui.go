// Package ui serves the web page: plain modules, embedded as they are. The page reads the HTTP API and nothing else.
package ui

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"path"
	"strings"
	"time"
)

//go:embed page/*.html page/*.css page/*.svg page/*.js page/views/*.js
var files embed.FS

// Root is the path below which the page is served.
const Root = "/ui/"

// contentSecurityPolicy lets the page load only its own files and talk only to its own agent. Pictures of results are blobs, or data
// URLs for SVG.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; " +
	"img-src 'self' blob: data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// contentTypes are the media types of the page's files, whatever types the machine has registered.
var contentTypes = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8",
	".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// Handler serves the page's files below [Root]. Any other path there gets the page, which shows the view that the
// path names. A path that ends like one of the page's files is not found, unless a browser navigates to it.
func Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := path.Join("page", strings.TrimPrefix(r.URL.Path, Root))
		data, err := files.ReadFile(name)
		if err != nil {
			if isFile(name) && !strings.Contains(r.Header.Get("Accept"), "text/html") {
				http.NotFound(w, r)
				return
			}
			name = "page/index.html"
			data, _ = files.ReadFile(name) // it is embedded
		}
		sum := sha256.Sum256(data)
		h := w.Header()
		h.Set("Content-Type", contentTypes[path.Ext(name)])
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Cache-Control", "no-cache") // revalidate each time, so that an upgraded agent has its own page
		h.Set("ETag", `"`+hex.EncodeToString(sum[:8])+`"`)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
	})
}

// isFile reports whether a name has the extension of a file, or leaves the page's directory.
func isFile(name string) bool {
	return contentTypes[path.Ext(name)] != "" || !strings.HasPrefix(name+"/", "page/")
}
