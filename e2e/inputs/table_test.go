package inputs

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// tableFields are fields of a table that are hard to cut: some have newlines, or look like the end of a record.
var tableFields = []string{"short", "with, comma", `said ""yes""`, "two lines,\nand 7",
	"a much longer text that fills the row, as descriptions do", ""}

// writeTable writes a table of about size bytes, plain or compressed in parts of 1 MiB. It returns the number of rows
// and the sum of their last column.
func writeTable(to io.Writer, suffix string, size int64) (rows, sum int64, err error) {
	var part bytes.Buffer
	flush := func() error {
		var w io.WriteCloser
		switch suffix {
		case ".gz":
			w = gzip.NewWriter(to)
		case ".zst":
			if w, err = zstd.NewWriter(to, zstd.WithEncoderConcurrency(1)); err != nil {
				return err
			}
		default:
			_, err := part.WriteTo(to)
			return err
		}
		if _, err := part.WriteTo(w); err != nil {
			return err
		}
		return w.Close()
	}
	part.WriteString("id,text,amount\n")
	random := uint64(1)
	for written := int64(0); written < size; rows++ {
		random ^= random << 13
		random ^= random >> 7
		random ^= random << 17
		amount := int64(random>>20) % 1_000_000
		before := part.Len()
		fmt.Fprintf(&part, "%d,\"%s\",%d\n", rows, tableFields[random%uint64(len(tableFields))], amount)
		written += int64(part.Len() - before)
		if sum += amount; part.Len() >= 1<<20 {
			if err := flush(); err != nil {
				return 0, 0, err
			}
		}
	}
	return rows, sum, flush()
}

// TestHugeTable: the pieces of one table have the same rows as the table, from disk and from a bucket, and it is read
// once to cut it and once for the tasks. SHEAF_TABLE_MIB sets its size, and adds compressed tables.
func TestHugeTable(t *testing.T) {
	t.Parallel()
	size, piece, suffixes := int64(6), "1MiB", []string{""}
	if value := os.Getenv("SHEAF_TABLE_MIB"); value != "" {
		var err error
		if size, err = strconv.ParseInt(value, 10, 64); err != nil {
			t.Fatal(err)
		}
		piece, suffixes = "64MiB", []string{"", ".gz", ".zst"}
	}
	g := s3test.Start(t, "data")
	var requested atomic.Int64 // bytes of objects
	service := g.Proxy(t, func(_ http.ResponseWriter, r *http.Request) bool {
		var from, to int64
		if n, _ := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &from, &to); n == 2 && r.Method == http.MethodGet {
			requested.Add(to - from + 1)
		}
		return false
	})
	secret := filepath.Join(t.TempDir(), "secret")
	write(t, secret, s3test.Secret+"\n")
	dir := filepath.Join(g.Dir, "data")
	a := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf(`  file_root %q {
  }
  s3 "data" {
    endpoint        = %q
    region          = "us-east-1"
    path_style      = true
    access_key      = %q
    secret_key_file = %q
  }`, dir, service, s3test.Key, secret))
	for _, suffix := range suffixes {
		inputDir, out := io.Pipe()
		var rows, sum int64
		go func() {
			var err error
			rows, sum, err = writeTable(out, suffix, size<<20)
			out.CloseWithError(err)
		}()
		object, err := g.Client(t).PutObject(t.Context(), "data", "table.csv"+suffix, inputDir, -1,
			minio.PutObjectOptions{PartSize: 16 << 20})
		if err != nil {
			t.Fatal(err)
		}
		for _, source := range []string{"file://" + dir, "s3://data/"} {
			requested.Store(0)
			result := filepath.Join(t.TempDir(), "result")
			a.MustRun("job", "run", "-o", result, jobspec(t, fmt.Sprintf(`job "sums" {
  input "in" {
    source = %q
    mount  = "/in"
  }
  split {
    glob      = "/table.csv*"
    records   = "csv"
    max_bytes = %q
    header    = 1
  }
  task "sum" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", <<-END
        cd $SHEAF_INPUT_IN
        awk -F, '
          NR == 1 && $0 != "id,text,amount" || NR == 2 && !/^[0-9]+,"/ { print "cut within a record"; exit 1 }
          /",[0-9]+$/ { rows++; sum += $NF }
          END { printf "%%d %%.0f\n", rows, sum }' table.*.csv
      END
      ]
    }
  }
}`, source, piece)))
			var gotRows, gotSum int64
			lines := strings.Split(strings.TrimSpace(read(t, result, "stdout")), "\n")
			for _, line := range lines {
				var n, s int64
				if _, err := fmt.Sscan(line, &n, &s); err != nil {
					t.Fatalf("got line %q, want a count and a sum", line)
				}
				gotRows, gotSum = gotRows+n, gotSum+s
			}
			if gotRows != rows || gotSum != sum || int64(len(lines)) < size/64 || len(lines) < 5 {
				t.Errorf("%s%s: got %d pieces with %d rows and sum %d, want %d and %d",
					source, suffix, len(lines), gotRows, gotSum, rows, sum)
			}
			// Each piece also reads the beginning of the table, for the header.
			if limit := 2*object.Size + int64(len(lines))*(1<<20); requested.Load() > limit {
				t.Errorf("%s%s: got %d requested bytes, want about twice the object's %d", source, suffix, requested.Load(), object.Size)
			}
			t.Logf("%s%s: %d bytes, %d pieces, %d bytes requested, %s",
				source, suffix, object.Size, len(lines), requested.Load(), peakMemory(t, a))
		}
		if err := os.Remove(filepath.Join(dir, "table.csv"+suffix)); err != nil {
			t.Fatal(err)
		}
	}
}

// peakMemory returns the most memory that an agent has used.
func peakMemory(t *testing.T, a *harness.Agent) string {
	t.Helper()
	for line := range strings.Lines(read(t, "/proc", strconv.Itoa(a.Process().PID()), "status")) {
		if strings.HasPrefix(line, "VmHWM") {
			return strings.Join(strings.Fields(line), " ")
		}
	}
	return ""
}
