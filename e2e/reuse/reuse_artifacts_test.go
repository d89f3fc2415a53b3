package reuse

import (
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// The edits of TestReuseEqualsRerun that concern buckets, modules and images.

const historyBucket = "history"

var bucketEdits = []edit{
	{"use another prefix", func(h *history) {
		h.source = "s3://" + historyBucket + "/" + h.next() + "/"
		h.putObject("t.txt")
	}},
	{"overwrite an object", func(h *history) { h.putObject("t.txt") }},
	{"add a first object", func(h *history) { h.putObject("0.txt") }},
}

var moduleEdits = []edit{
	{"overwrite the module", func(h *history) {
		h.useTask("wasm", `module = "DIR/task.wasm"`)
		h.put("task.wasm", h.nextModule())
		h.run(h.name)
		h.put("task.wasm", h.nextModule())
	}},
	{"overwrite the module in a bucket", func(h *history) {
		h.useTask("wasm", `module = "s3://`+historyBucket+`/task.wasm"`)
		h.upload("task.wasm", h.nextModule())
		h.run(h.name)
		h.upload("task.wasm", h.nextModule())
	}},
}

var imageEdits = []edit{
	{"overwrite the image under the same tag", func(h *history) {
		image := containerdtest.Busybox(h.a.T)
		h.served = h.next()
		image.Ref, image.Files["version"] = "sheaf.test/history:1", []byte(h.served)
		h.put("image.tar", read(h.a.T, jobtest.ImageArchive(h.a.T, image)))
		h.useTask("containerd", "image = \"docker-archive:DIR/image.tar\"\nargs = [\"cat\", \"/version\"]")
	}},
}

// useTask replaces the job's exec task.
func (h *history) useTask(driver, config string) {
	h.template = `job "NAME" {
  reuse = true
  count = 1
  parameter "day" {}
  task "t" {
    driver = "` + driver + `"
    config {
      ` + config + `
    }
  }
}`
}

// putObject writes new content to an object of the source.
func (h *history) putObject(name string) {
	h.served = h.next()
	h.upload(strings.TrimPrefix(h.source, "s3://"+historyBucket+"/")+name, h.served)
}

func (h *history) upload(key, content string) {
	_, err := h.s3.PutObject(h.a.T.Context(), historyBucket, key, strings.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	h.must(err)
}

// nextModule returns a WASI module that prints a new version of four bytes.
func (h *history) nextModule() string {
	h.served = h.next()
	return "\x00asm\x01\x00\x00\x00" +
		"\x01\x0c\x02\x60\x04\x7f\x7f\x7f\x7f\x01\x7f\x60\x00\x00" + // the types of fd_write and _start
		"\x02\x23\x01\x16wasi_snapshot_preview1\x08fd_write\x00\x00" + // import
		"\x03\x02\x01\x01" + "\x05\x03\x01\x00\x01" + // one function, one page of memory
		"\x07\x13\x02\x06memory\x02\x00\x06_start\x00\x01" + // exports
		"\x0a\x0f\x01\x0d\x00\x41\x01\x41\x00\x41\x01\x41\x14\x10\x00\x1a\x0b" + // fd_write(1, 0, 1, 20)
		"\x0b\x12\x01\x00\x41\x00\x0b\x0c\x08\x00\x00\x00\x04\x00\x00\x00" + h.served // data: an iovec and its bytes
}
