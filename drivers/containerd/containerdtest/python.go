package containerdtest

import (
	"path/filepath"
	"testing"
)

// Python describes an image with busybox, and Debian's bash and Python. That has only the modules with which it starts.
func Python(t testing.TB) Image {
	t.Helper()
	python, err := filepath.EvalSymlinks("/usr/bin/python3")
	if err != nil {
		t.Fatalf("the tests need Debian's python3 (make system-packages): %v", err)
	}
	image := Busybox(t)
	image.Ref, image.Links["bin/python3"] = "sheaf.test/python:1", python
	library := "/usr/lib/" + filepath.Base(python)
	modules, _ := filepath.Glob(library + "/encodings/*.py") // the pattern is valid
	image.AddPrograms(t, []string{python, "/bin/bash"}, append(modules, library+"/os.py")...)
	return image
}
