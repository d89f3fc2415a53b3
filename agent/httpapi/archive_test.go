package httpapi_test

import (
	"archive/zip"
	"fmt"
	"io"
	"strings"
	"testing"
)

// TestArchive: an archive has exactly the files of its directory, with joined parts, modes and links.
func TestArchive(t *testing.T) {
	s := startAgent(t)
	const script = `cd $SHEAF_OUTPUT_OUT; umask 022; echo $SHEAF_PARTITION_INDEX > $SHEAF_OUTPUT_ALL/n
[ $SHEAF_PARTITION_INDEX = 0 ] || exit 0
		mkdir -p a/b ab; echo x > a/b/x; chmod 755 a/b/x; ln -s b/x a/link; : > ab/empty`
	s.runJob("r", fmt.Sprintf(`{"name":"r","count":2,"task":{"name":"t","driver":"exec","config":{"command":"sh","args":["-c",%q]}},
		"outputs":[{"name":"out","path":"/out"},{"name":"all","path":"/all","merge":"concat"}]}`, script))
	for path, want := range map[string]string{
		"out/a":    `a/b/x -rwxr-xr-x "x\n"; a/link Lrwxrwxrwx "b/x"; `,
		"out/a/b/": `b/x -rwxr-xr-x "x\n"; `,
		"": `out/a/b/x -rwxr-xr-x "x\n"; out/a/link Lrwxrwxrwx "b/x"; out/ab/empty -rw-r--r-- ""; ` +
			`all/n -rw-r--r-- "0\n1\n"; `,
	} {
		code, _, body := s.call("GET", "/v1/job/r/archive?path="+path, "")
		archive, err := zip.NewReader(strings.NewReader(body), int64(len(body)))
		if code != 200 || err != nil {
			t.Fatalf("%q: got %d %q, want a ZIP file", path, code, body)
		}
		var got strings.Builder
		for _, f := range archive.File {
			content, err := f.Open()
			if err != nil {
				t.Fatal(err)
			}
			data, err := io.ReadAll(content)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&got, "%s %v %q; ", f.Name, f.Mode(), data)
		}
		if got.String() != want {
			t.Errorf("%q: got %s, want %s", path, &got, want)
		}
	}
	if code, _, body := s.call("GET", "/v1/job/r/archive?path=out/missing", ""); code != 404 {
		t.Errorf("a missing directory: got %d %s, want 404", code, body)
	}
}
