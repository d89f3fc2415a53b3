package items

import (
	"encoding/xml"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/sheaf-run/agent/client/split"
	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/sheaf"
)

// useBucket makes s3://data/ a bucket that lists these keys, in one page.
func useBucket(t *testing.T, keys []string) {
	type object struct {
		Key, ETag string
		Size      int
	}
	type commonPrefix struct{ Prefix string }
	keys = slices.Sorted(slices.Values(keys))
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || strings.Trim(r.URL.Path, "/") != "data" {
			http.NotFound(w, r)
			return
		}
		var page struct {
			XMLName        xml.Name `xml:"ListBucketResult"`
			IsTruncated    bool
			Contents       []object
			CommonPrefixes []commonPrefix
		}
		query := r.URL.Query()
		for _, key := range keys {
			rest, hasPrefix := strings.CutPrefix(key, query.Get("prefix"))
			dir, _, isDeeper := strings.Cut(rest, "/")
			switch {
			case !hasPrefix || key <= query.Get("start-after"):
			case isDeeper && query.Get("delimiter") == "/":
				page.CommonPrefixes = slices.Compact(append(page.CommonPrefixes, commonPrefix{query.Get("prefix") + dir + "/"}))
			default:
				page.Contents = append(page.Contents, object{key, "e", 1})
			}
		}
		_ = xml.NewEncoder(w).Encode(page) // the client reports a broken page
	}))
	t.Cleanup(service.Close)
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range map[string]string{"HOME": t.TempDir(), "XDG_CONFIG_HOME": t.TempDir(), "AWS_ENDPOINT_URL": service.URL,
		"AWS_REGION": "test", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"} {
		t.Setenv(name, value)
	}
}

// TestGlobsAgree: a glob selects the same files of a directory, of a bucket, and in the split of a jobspec.
func TestGlobsAgree(t *testing.T) {
	var files []string
	for _, dir := range []string{"", "a/", "a/a/", "a/b c/", "a-/", ".h/", "a/.h/", "b/a/b/", "2/"} {
		for _, name := range []string{"a.x", "ab.y", ".x", ".h.y", "B.x", "1", "3", "[a].x"} {
			files = append(files, dir+name)
		}
	}
	inTree(t, files...)
	useBucket(t, files)
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	segment := rapid.SampledFrom([]string{"*", "*", "**", "**", "a", "a*", "?", "*.x", ".*", ".h", "[ab]*", "[!a]*", "[[:upper:]]*",
		"[[:digit:]]", "*.{x,y}", "{*.x,*.y}", "{.h,a}*", "{a,b}", "{a/a,b}", "?x", "{1..2}"})
	rapid.Check(t, func(t *rapid.T) {
		glob := strings.Join(rapid.SliceOfN(segment, 1, 3).Filter(func(parts []string) bool {
			return slices.ContainsFunc(parts, isGlob) // otherwise it is a path, which may name a directory
		}).Draw(t, "segments"), "/")
		read := func(prefix string) (paths []string) {
			l, err := Read(t.Context(), Options{Args: []string{prefix + glob}, ListsObjects: true})
			if err != nil && !strings.Contains(err.Error(), "matches nothing") {
				t.Fatalf("%s%s: got %v, want matches or none", prefix, glob, err)
			}
			for _, value := range l.values {
				paths = append(paths, strings.TrimPrefix(value, prefix))
			}
			return slices.Sorted(slices.Values(paths))
		}
		want := read("")
		if got := read("s3://data/"); !slices.Equal(got, want) {
			t.Fatalf("%s: got %q from the bucket, want %q as from the directory", glob, got, want)
		}

		if strings.HasSuffix(glob, "**") { // in a split, a/** also matches a file named a
			glob += "/*"
		}
		job := &sheaf.Job{Inputs: []sheaf.Input{{Name: "in", Source: "file://" + dir, Mount: "/in"}}, Split: &sheaf.Split{
			BasePath: "/in", Glob: "/" + glob, Match: sheaf.MatchFiles, Each: true, SkipDotfiles: true, AllowEmpty: true}}
		var got []string
		_, err := split.List(t.Context(), job, nil, source.Config{Files: []source.Root{{Path: dir}}}, func(v *shard.View) error {
			got = append(got, strings.Clone(strings.TrimPrefix(v.Atoms[0].Path, "/in/")))
			return nil
		})
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%s: got %q, %v from the split, want %q as from the directory", glob, got, err, want)
		}
	})
}
