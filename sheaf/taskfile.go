package sheaf

import (
	"strings"

	"github.com/sheaf-run/agent/sheaf/schemes"
)

// TaskFile is a module or image archive that a task's driver needs and that the node fetches.
type TaskFile struct {
	Argument string // of the task's config
	Prefix   string // of the argument's value, before the URL: oci-archive: or docker-archive:
	URL      string // of a source with this one file
}

// ImageArchives lists the prefixes that mark the value of image as an archive instead of a reference.
var ImageArchives = []string{"oci-archive:", "docker-archive:"}

// TrimImageScheme removes the docker:// with which Apptainer and Podman mark the reference of an image.
func TrimImageScheme(image string) string { return strings.TrimPrefix(image, "docker://") }

// CutArchive splits the value of image if it names an archive.
func CutArchive(image string) (prefix, location string, ok bool) {
	for _, prefix := range ImageArchives {
		if location, ok := strings.CutPrefix(image, prefix); ok {
			return prefix, location, true
		}
	}
	return "", "", false
}

// TaskFiles returns the files of a task. It skips values that differ between partitions.
func TaskFiles(t *Task) []TaskFile {
	var files []TaskFile
	for _, f := range []TaskFile{{Argument: "module"}, {Argument: "image"}} {
		value, ok := t.Config[f.Argument].(string)
		if !ok {
			continue
		}
		value, err := Expand(value, func(string) (string, bool) { return "", false })
		if err != nil {
			continue
		}
		f.URL = value
		if f.Argument == "image" {
			if f.Prefix, f.URL, ok = CutArchive(value); !ok {
				continue
			}
		}
		if scheme, _, ok := strings.Cut(f.URL, "://"); ok && schemes.Lookup(scheme).TaskFiles {
			files = append(files, f)
		}
	}
	return files
}
