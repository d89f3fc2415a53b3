package command

import (
	"strings"
	"testing"
)

// A relative path worked in a jobspec, and for -wasm and -input, but not for -image.
func TestRelativeImageArchive(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	write(t, "img.tar", "")
	got := command(t.Context(), "job", "run", "-print", "-image", "docker-archive:img.tar", "--", "true")
	if got.code != 0 || !strings.Contains(got.out, dir+"/img.tar") {
		t.Errorf("got %+v, want a job with the archive's absolute path", got)
	}
}
