package archive

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/sourcetest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// sample creates the directory "in" with one of everything that ordinary data has.
const sample = `mkdir -p in/v2/empty && cd in
seq 100 > plain; : > nothing; echo 1 > 'sp ace é'; echo 2 > v2/model; echo 3 > "v2/$(printf %0120d 0)"
echo 'exit 0' > run.sh; chmod 755 run.sh; echo 4 > setuid; chmod 4711 setuid; echo 5 > read-only; chmod 400 read-only
truncate -s 1M sparse; echo x >> sparse; truncate -s 2M sparse
ln plain hard; ln -s run.sh link; ln -s v2 current
`

// TestReadsLikeTheTools compares archives that tar and zip write with what tar and unzip extract from them. It guards against
// zips from a pipe that were taken for devices, programs that lost their mode, and absolute names that were rejected.
func TestReadsLikeTheTools(t *testing.T) {
	needs.Programs(t, "zip", "unzip")
	const untar, unzip = "tar -xf ../a", "unzip -qo ../a || [ $? = 1 ]" // 1 is a warning
	dir := t.TempDir()
	shell(t, dir, sample)
	for _, c := range []struct{ create, extract string }{
		{"tar -cf ../a .", untar},
		{"tar -cSzf ../a *", untar},
		{"tar -cS --format=pax -f ../a .", untar},
		{"tar -cS --format=pax --sparse-version=0.0 -f ../a sparse", untar},
		{"tar -c --format=v7 -f ../a plain hard link run.sh v2/empty", untar},
		{"tar -c --format=oldgnu -V label -f ../a .", untar},
		{"tar -c -g ../snapshot -f ../a .", untar},
		{"tar -chf ../a .", untar},
		{`tar -cPf ../a "$PWD/plain" "$PWD/hard"`, untar},
		{"tar -cf ../a plain plain && tar -rf ../a --transform=s/run.sh/plain/ run.sh", untar},
		{"zip -qr ../a. .", unzip},
		{"zip -qry ../a. .", unzip},
		{"zip -qrD -0 -fz ../a. .", unzip},
		{"zip -qk ../a. plain run.sh", unzip},
		{"zip -qr - . | cat > ../a", unzip},
		{"seq 100 | zip -q ../a. -", unzip},
		{"zip -q ../a. - < /dev/null", unzip},
		{"mkfifo ../fifo && { seq 9 > ../fifo & zip -qj -FI ../a. ../fifo; }", unzip},
	} {
		shell(t, dir, "rm -rf a a. out; cd in; "+c.create+"; cd ..; [ ! -e a. ] || mv a. a; mkdir out; cd out; "+c.extract)
		content, err := os.ReadFile(filepath.Join(dir, "a"))
		if err != nil {
			t.Fatal(err)
		}
		files, err := packAndOpen(t, content, Limits{})
		if err != nil {
			t.Errorf("%s: got %v, want it read", c.create, err)
			continue
		}
		got, want := contents(t, files), describeDir(t, filepath.Join(dir, "out"))
		for _, e := range sourcetest.List(t, files, source.Scope{}) {
			if e.Exec {
				got[e.Path] += "(executable)"
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s:\n got %.40q\nwant %.40q", c.create, got, want)
		}
	}
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C.UTF-8")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// describeDir describes a directory as [contents] describes a source.
func describeDir(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(p string, d fs.DirEntry, err error) error {
		if err != nil || p == dir {
			return err
		}
		name := strings.TrimPrefix(p, dir+"/")
		info, err := os.Stat(p)
		switch {
		case err != nil:
		case d.IsDir():
			all[name] = "(" + sheaf.EntryDir.String() + ")"
		case info.IsDir():
			all[name] = "(" + sheaf.EntryDirLink.String() + ")"
		default:
			var b []byte
			b, err = os.ReadFile(p)
			if all[name] = string(b); info.Mode()&0o111 != 0 {
				all[name] += "(executable)"
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
