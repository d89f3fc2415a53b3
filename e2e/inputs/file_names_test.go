package inputs

import (
	"archive/zip"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
	"github.com/sheaf-run/agent/sheaf"
)

// nameFragments are the parts of random names: everything that Linux allows, including characters that are special in shells,
// globs, URLs, templates and archives.
var nameFragments = []string{
	"a", "B", "7", " ", "  ", ".", "..x", "-", "_", "%", "%41", "%%", "#", "?", "*", "[a]", "{b,c}", "\\", "\\n", "'", `"`, "`", "$HOME",
	"${x}", "&", ";", "|", "<", ">", "~", "!", "=", ":", ",", "+", "@",
	"ä", "a\u0308", "한", "日本", "😀", "\u200b", "\u202e", "ſ", "\xff", "\xc3", "\n", "\t", "\x1b[31m", "\x7f", strings.Repeat("long", 40),
}

// writeRandomTree writes files with random names, contents and directories below dir. It skips names that the source does not
// support.
func writeRandomTree(t *testing.T, r *rand.Rand, dir string, files int, supported func(name string) bool) {
	t.Helper()
	name := func() string {
		for {
			s := ""
			for range 1 + r.IntN(4) {
				s += nameFragments[r.IntN(len(nameFragments))]
			}
			if len(s) <= 255 && s != "." && s != ".." && supported(s) {
				return s
			}
		}
	}
	dirs := []string{dir}
	for range files {
		inputDir := dirs[r.IntN(len(dirs))]
		if r.IntN(4) == 0 && len(inputDir)-len(dir) < 600 {
			sub := filepath.Join(inputDir, name())
			if os.Mkdir(sub, 0o755) == nil {
				dirs = append(dirs, sub)
				inputDir = sub
			}
		}
		content := make([]byte, []int{0, 1, 100, 70_000, 1 << 20, 1<<20 + 1}[r.IntN(6)])
		for i := range content {
			content[i] = byte(r.Uint32())
		}
		f, err := os.OpenFile(filepath.Join(inputDir, name()), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			continue // the name is taken
		}
		if _, err := f.Write(content); err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// sha256Tree returns the digests of the files below a directory, in the format of sha256sum.
func sha256Tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	find := exec.Command("sh", "-c", "find . -type f -print0 | xargs -0r sha256sum -z --")
	find.Dir = dir
	printed, err := find.Output()
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for line := range strings.SplitSeq(strings.TrimSuffix(string(printed), "\x00"), "\x00") {
		sum, path, _ := strings.Cut(line, "  ./")
		all[path] = sum
	}
	return all
}

// TestArbitraryFileNames: any tree of files with any legal names, read from every source and by every driver, comes back with the
// digests that sha256sum prints. Only -long combines each source with each driver. SHEAF_SEED selects other trees.
func TestArbitraryFileNames(t *testing.T) {
	t.Parallel()
	const files = 40
	digester := jobtest.BuildProgram(t, "../testdata/digester")
	program := []byte(read(t, digester))
	image := containerdtest.Image{Ref: "sheaf.test/digester:1", Files: map[string][]byte{"bin/digester": program},
		Entrypoint: []string{"/bin/digester"}}
	drivers := [][2]string{
		{"exec", fmt.Sprintf("command = %q", digester)},
		{"wasm", fmt.Sprintf("module = %q", jobtest.BuildWasm(t, "../testdata/digester"))},
		{"containerd", fmt.Sprintf("image = %q", "docker-archive:"+jobtest.ImageArchive(t, image))},
	}
	copier := fmt.Sprintf("command = %q", jobtest.BuildProgram(t, "../testdata/copier"))
	data, web := t.TempDir(), t.TempDir()
	site, ca := startFlakyWebServer(t, web)
	header := filepath.Join(t.TempDir(), "header")
	write(t, header, "Authorization: Bearer t0ken\n")
	service := s3test.Start(t, "data")
	client := service.Client(t)
	pack := filepath.Join(data, "tree.car")
	a := jobtest.StartCombined(t, `drivers = ["exec", "wasm", "containerd"]`, fmt.Sprintf(`  file_root %q {
  }
  ipfs {
    gateways = [%q]
  }
  https "127.0.0.1" {
    private     = true
    ca_file     = %q
    header_file = %q
  }`, data, jobtest.StartIPFSGateway(t, pack), ca, header)+s3test.ClientBlock(t, service.URL.String()))

	anyName := func(string) bool { return true }
	isUTF8 := utf8.ValidString
	printable := func(s string) bool {
		return isUTF8(s) && !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c == 0x7f })
	}
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SHEAF_SEED"), "0"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	for _, source := range []struct {
		name  string
		legal func(string) bool
		offer func(t *testing.T, id, dir string) string // puts the tree into the source and returns its URL
	}{
		{"file", anyName, func(_ *testing.T, _, dir string) string { return sheaf.FileURL(dir) }},
		{"job", anyName, func(t *testing.T, id, dir string) string {
			a.MustRun("job", "run", jobspec(t, exactJob("copies-"+id, sheaf.FileURL(dir), "exec", copier, 5)))
			return "job://copies-" + id + "/out"
		}},
		{"tar", anyName, func(t *testing.T, id, dir string) string {
			if out, err := exec.Command("tar", "-czf", filepath.Join(web, id+".tgz"), "-C", dir, ".").CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			return site + "/" + id + ".tgz#unpack"
		}},
		{"zip", func(s string) bool { return isUTF8(s) && !strings.Contains(s, "\\") }, func(t *testing.T, id, dir string) string {
			var b bytes.Buffer
			w := zip.NewWriter(&b)
			if err := w.AddFS(os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			if err := w.Close(); err != nil {
				t.Fatal(err)
			}
			write(t, filepath.Join(web, id+".zip"), b.String())
			return site + "/" + id + ".zip#unpack"
		}},
		{"list", isUTF8, func(t *testing.T, id, dir string) string {
			var list strings.Builder
			i := 0
			for path := range sha256Tree(t, dir) {
				i++
				write(t, filepath.Join(web, fmt.Sprintf("%s-%d.dat", id, i)), read(t, dir, path))
				fmt.Fprintf(&list, "%s-%d.dat %s\n", id, i, strings.ReplaceAll(url.PathEscape(path), "%2F", "/"))
			}
			write(t, filepath.Join(web, id+".list"), list.String())
			return site + "/" + id + ".list#list"
		}},
		{"bucket", printable, func(t *testing.T, id, dir string) string {
			for path := range sha256Tree(t, dir) {
				if _, err := client.FPutObject(t.Context(), "data", id+"/"+path, filepath.Join(dir, path),
					minio.PutObjectOptions{}); err != nil {
					t.Fatalf("%q: %v", path, err)
				}
			}
			return "s3://data/" + id + "/"
		}},
		{"car", anyName, func(_ *testing.T, _, dir string) string {
			a.MustRun("input", "pack", dir, "-o", pack)
			return "car://" + pack
		}},
		{"ipfs", anyName, func(_ *testing.T, _, dir string) string {
			return "ipfs://" + strings.TrimSpace(a.MustRun("input", "pack", dir, "-o", pack))
		}},
	} {
		t.Run(source.name, func(t *testing.T) {
			for i, d := range drivers {
				if seed++; i > 0 && source.name != "file" && !harness.Long {
					continue
				}
				id, out := source.name+"-"+d[0], filepath.Join(t.TempDir(), "result")
				dir := filepath.Join(data, id)
				if err := os.Mkdir(dir, 0o755); err != nil {
					t.Fatal(err)
				}
				r := seeded.Rand(seed, 0)
				writeRandomTree(t, r, dir, files, func(name string) bool {
					return source.legal(name) && (d[0] != "wasm" || isUTF8(name)) // WASI names are UTF-8
				})
				want := sha256Tree(t, dir)
				from := source.offer(t, id, dir)
				run := a.Run("job", "run", "-id", id, "-o", out, jobspec(t, exactJob(id, from, d[0], d[1], 1+r.IntN(20))))
				if run.Code != 0 {
					t.Errorf("%s: got exit code %d, want 0\n%s", id, run.Code, run.Stderr)
					continue
				}
				compareDigests(t, id, filepath.Join(out, "outputs", "out"), want)
			}
		})
	}
}

func exactJob(name, source, driver, config string, batch int) string {
	return fmt.Sprintf(`
job %q {
  input "in" {
    source = %s
    mount  = "/in"
  }
  split {
    glob        = "/**"
    batch_size  = %d
    skip_hidden = false
  }
  task "digest" {
    driver = %q
    config {
      %s
    }
  }
  output "out" {
    path = "/out"
  }
  retry {
    attempts = 1
  }
}`, name, hclString(source), batch, driver, config)
}

// hclString returns a string as an HCL literal.
func hclString(s string) string {
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(fmt.Sprintf("%q", s))
}

// compareDigests compares the digests in a result with the expected ones.
func compareDigests(t *testing.T, id, result string, want map[string]string) {
	t.Helper()
	var invalid []string
	found := 0
	err := filepath.WalkDir(result, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		found++
		rel := path[len(result)+1:]
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		if got, err := io.ReadAll(f); err != nil || string(got) != want[rel] {
			invalid = append(invalid, fmt.Sprintf("%q is %.12s, not %.12s", rel, got, want[rel]))
		}
		return nil
	})
	if err != nil || found != len(want) || invalid != nil {
		slices.Sort(invalid)
		t.Errorf("%s: got %d files, want %d (%v)\n%s", id, found, len(want), err, strings.Join(invalid[:min(len(invalid), 5)], "\n"))
	}
}
