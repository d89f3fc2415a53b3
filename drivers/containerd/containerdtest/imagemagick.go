package containerdtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ImageMagick describes an image with busybox and Debian's mogrify, which reads and writes JPEG.
func ImageMagick(t testing.TB) Image {
	t.Helper()
	const mogrify = "/usr/bin/mogrify"
	coder, _ := filepath.Glob("/usr/lib/*/ImageMagick-*/modules-*/coders/jpeg.so") // the pattern is valid
	if len(coder) == 0 {
		t.Fatal("the tests need Debian's imagemagick (make system-packages)")
	}
	image := Busybox(t)
	image.Ref = "sheaf.test/imagemagick:1"
	image.Entrypoint = []string{"false"} // public images have one too, which jobs must replace
	image.Links["bin/mogrify"] = mogrify
	image.AddPrograms(t, []string{mogrify, coder[0]}, strings.TrimSuffix(coder[0], "so")+"la")
	return image
}

// AddPrograms copies at least two programs of this machine with their libraries, and other files, to the same paths in an image.
func (image Image) AddPrograms(t testing.TB, programs []string, others ...string) {
	t.Helper()
	libraries, err := exec.Command("ldd", programs...).Output()
	if err != nil {
		t.Fatalf("list the libraries of %s: %v", programs, err)
	}
	paths := append(regexp.MustCompile(`/[^ :\n]+`).FindAllString(string(libraries), -1), others...)
	slices.Sort(paths)
	for _, path := range slices.Compact(paths) {
		if image.Files[path[1:]], err = os.ReadFile(path); err != nil {
			t.Fatal(err)
		}
	}
}
