package inputs

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// createVolumes creates two directories of images and other files, for the jobspec reference's example with two local
// volumes.
func createVolumes(t *testing.T) (one, two string) {
	t.Helper()
	one, two = t.TempDir(), t.TempDir()
	for i := range 5 {
		write(t, filepath.Join(one, fmt.Sprintf("image%d.jpg", i)), fmt.Sprintf("one %d", i))
		write(t, filepath.Join(two, fmt.Sprintf("image%d.jpg", i)), fmt.Sprintf("two %d", i))
	}
	write(t, filepath.Join(one, "notes.txt"), "no image")
	write(t, filepath.Join(one, "deep", "image9.jpg"), "too deep")
	write(t, filepath.Join(two, "image.png"), "no jpg")
	return one, two
}

func twoVolumesJob(one, two, task, blocks string) string {
	return fmt.Sprintf(`
job "thumbnails" {
  input "volume1" {
    source = "file://%s"
    mount  = "/input_images/volume1"
  }
  input "volume2" {
    source = "file://%s"
    mount  = "/input_images/volume2"
  }
  split {
    base_path  = "/input_images/"
    glob       = "/volume*/image*.jpg"
    batch_size = 3
  }
  %s
  %s
}`, one, two, task, blocks)
}

type shardJSON struct {
	Index int    `json:"index"`
	Key   string `json:"key"`
	Bytes int64  `json:"bytes"`
	Atoms []struct {
		Path  string `json:"path"`
		Size  int64  `json:"size"`
		Dir   bool   `json:"dir"`
		Input string `json:"input"`
	} `json:"atoms"`
}

// wantShards is the result of the splitting rules: bytewise order, three files per partition.
var wantShards = [][]string{
	{"volume1/image0.jpg", "volume1/image1.jpg", "volume1/image2.jpg"},
	{"volume1/image3.jpg", "volume1/image4.jpg", "volume2/image0.jpg"},
	{"volume2/image1.jpg", "volume2/image2.jpg", "volume2/image3.jpg"},
	{"volume2/image4.jpg"},
}

// TestPreview: the preview prints the partitions of the example with two volumes, one JSON line each.
func TestPreview(t *testing.T) {
	t.Parallel()
	one, two := createVolumes(t)
	spec := jobspec(t, twoVolumesJob(one, two, `task "t" {
    driver = "exec"
    config {
      command = "true"
    }
  }`, ""))
	a := harness.StartDev(t)
	for name, r := range map[string]harness.Result{
		"by the agent":     a.Run("input", "preview", "-json", spec),
		"without an agent": harness.Command{Env: []string{"SHEAF_ADDR="}}.Run("input", "preview", "-json", spec),
	} {
		if r.Code != 0 {
			t.Errorf("%s: got exit code %d, want 0\n%s", name, r.Code, r.Stderr)
			continue
		}
		lines := strings.Split(strings.TrimSpace(r.Stdout), "\n")
		if len(lines) != len(wantShards) {
			t.Errorf("%s: got %d partitions, want %d:\n%s", name, len(lines), len(wantShards), r.Stdout)
			continue
		}
		for i, line := range lines {
			var s shardJSON
			if err := json.Unmarshal([]byte(line), &s); err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, atom := range s.Atoms {
				got = append(got, strings.TrimPrefix(atom.Path, "/input_images/"))
				if atom.Dir || atom.Size != 5 || !strings.HasPrefix(atom.Path, "/input_images/"+atom.Input+"/") {
					t.Errorf("%s, partition %d: got atom %+v, want a file of 5 bytes in its input", name, i, atom)
				}
			}
			if s.Index != i || s.Bytes != int64(5*len(got)) || !slices.Equal(got, wantShards[i]) {
				t.Errorf("%s, partition %d: got %s, want %q", name, i, line, wantShards[i])
			}
		}
	}
	for name, content := range map[string]string{
		"nothing matched": strings.ReplaceAll(twoVolumesJob(one, two, `task "t" {
    driver = "exec"
    config {
      command = "true"
    }
  }`, ""), "image*.jpg", "*.gif"),
		"malformed glob": strings.ReplaceAll(twoVolumesJob(one, two, `task "t" {
    driver = "exec"
    config {
      command = "true"
    }
  }`, ""), "image*.jpg", "image[.jpg"),
	} {
		if r := a.Run("input", "preview", "-json", jobspec(t, content)); r.Code != 2 || r.Stdout != "" ||
			!strings.Contains(r.Stderr, "glob") && !strings.Contains(r.Stderr, ".gif") {
			t.Errorf("%s: got exit code %d, want 2 and the expected message\n%s%s", name, r.Code, r.Stdout, r.Stderr)
		}
	}
}

// TestTasksSeeTheirOwnFiles: with each driver, a task sees only the files of its shard, and cannot change them.
func TestTasksSeeTheirOwnFiles(t *testing.T) {
	t.Parallel()
	one, two := createVolumes(t)
	script := `find /input_images -type f; for f in $(find /input_images -type f); do if echo changed 2>/dev/null > $f; ` +
		`then echo WROTE $f; fi; done; if touch /input_images/volume1/new 2>/dev/null; then echo MADE; fi`
	a := harness.StartDev(t)
	for driver, config := range map[string]string{
		"exec": `command = "sh"` + "\n" + `args = ["-c", "` + script + `"]`,
		"containerd": `image = "docker-archive:` + jobtest.ImageArchive(t, containerdtest.Busybox(t)) + `"` + "\n" +
			`args = ["sh", "-c", "` + script + `"]`,
		"wasm": `module = "` + jobtest.BuildWasm(t, "../testdata/lister") + `"`,
	} {
		t.Run(driver, func(t *testing.T) {
			task := fmt.Sprintf("task \"list\" {\n driver = %q\n config {\n %s\n }\n }", driver, config)
			out := filepath.Join(t.TempDir(), "result")
			a.MustRun("job", "run", "-o", out, jobspec(t, twoVolumesJob(one, two, task, "")))
			for i, want := range wantShards {
				got := strings.Fields(read(t, out, "partitions", fmt.Sprint(i), "stdout"))
				slices.Sort(got)
				for k := range got {
					got[k] = strings.TrimPrefix(got[k], "/input_images/")
				}
				if !slices.Equal(got, want) {
					t.Errorf("partition %d: got files %q, want %q", i, got, want)
				}
			}
			for i := range 5 {
				if got := read(t, one, fmt.Sprintf("image%d.jpg", i)); got != fmt.Sprintf("one %d", i) {
					t.Errorf("image%d.jpg: got %q, want it unchanged", i, got)
				}
			}
		})
	}
}
