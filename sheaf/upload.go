package sheaf

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
)

// uploadScheme begins the URL of an upload.
const uploadScheme = "upload://"

// Limits of uploads.
const (
	// MaxPackBytes is the maximum size of a pack, the unit in which uploads are sent and stored. It bounds what a changed file
	// or an interrupted transfer sends again.
	MaxPackBytes = 32 << 20
	// MaxPacks is the maximum number of packs of an upload. Their digests fit in one entry of the log.
	MaxPacks = 30_000
	// MaxTaskFileBytes is the maximum size of a task's files if they are uploaded. The command line and nodes read them into memory.
	MaxTaskFileBytes = 128 << 20
)

// HintUploadAgain is the remedy for an upload that is lost.
const HintUploadAgain = "submit again from the machine with the files, or repeat `agent input upload`: that restores it"

// UploadURL returns the source URL of the upload with a digest in hex.
func UploadURL(namespace, digest string) string { return uploadScheme + namespace + "/" + digest }

// CutUpload splits upload://NAMESPACE/DIGEST. ok is false for any other source.
func CutUpload(source string) (namespace, digest string, ok bool) {
	rest, ok := strings.CutPrefix(source, uploadScheme)
	if !ok {
		return "", "", false
	}
	namespace, digest, _ = strings.Cut(rest, "/")
	return namespace, digest, CheckName("namespace", namespace) == nil && IsSHA256(digest)
}

// IsSHA256 reports whether s is a sha256 in lower-case hex.
func IsSHA256(s string) bool {
	return len(s) == hex.EncodedLen(sha256.Size) && strings.Trim(s, "0123456789abcdef") == ""
}

// Tasks returns the job's task, and that of its reduce if it has one.
func (j *Job) Tasks() []*Task {
	if j.Reduce == nil {
		return []*Task{&j.Task}
	}
	return []*Task{&j.Task, &j.Reduce.Task}
}

// Uploads returns the URLs of the uploads that the job reads, each once.
func (j *Job) Uploads() []string {
	var urls []string
	add := func(source string) {
		if _, _, ok := CutUpload(source); ok && !slices.Contains(urls, source) {
			urls = append(urls, source)
		}
	}
	for _, in := range j.Inputs {
		add(in.Source)
	}
	for _, t := range j.Tasks() {
		for _, f := range t.Files {
			add(f.Source)
		}
		for _, f := range TaskFiles(t) {
			add(f.URL)
		}
	}
	return urls
}

// Digest returns the sha256 of the file's content in hex, whether it is embedded or uploaded.
func (f JobFile) Digest() string {
	if f.Source != "" {
		return f.SHA256
	}
	sum := sha256.Sum256(f.Data)
	return hex.EncodeToString(sum[:])
}
