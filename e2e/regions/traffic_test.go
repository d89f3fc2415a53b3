package regions

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	tableBytes   = 8 << 20
	uploadFiles  = 60
	uploadedSize = 1 << 20
	packBytes    = 4 << 20 // of files of that size
	allRegions   = "multiregion {\nregion \"us\" {}\nregion \"eu\" {}\nregion \"ap\" {}\n}"
)

// meter runs jobs from us, and counts the bytes on the links of the other regions.
type meter struct {
	*federation
	t    *testing.T
	idle map[string]float64 // bytes a second
	runs int
}

// countTraffic compares what runs over three regions send between them with the goals. Idle traffic is subtracted.
func countTraffic(f *federation, t *testing.T) {
	m := &meter{federation: f, t: t, idle: map[string]float64{}}
	const idleTime = 20 * time.Second
	before := m.counters()
	time.Sleep(idleTime)
	for name, bytes := range m.counters() {
		m.idle[name] = float64(bytes-before[name]) / idleTime.Seconds()
		t.Logf("%s is idle with %.0f bytes a second", name, m.idle[name])
	}
	m.changedFiles()
	m.table()
	m.upload()
	m.idleHome()
}

// counters returns the bytes that each remote region has sent and received.
func (m *meter) counters() map[string]int {
	all := map[string]int{}
	for _, r := range []*region{m.eu, m.ap} {
		t := r.network.Traffic()[device]
		all[r.name] = t.In + t.Out
	}
	return all
}

// run runs a job until it has ended, and returns the bytes by region.
func (m *meter) run(job string) (sheaf.RunSummary, map[string]int) {
	file := filepath.Join(m.dir, "job.hcl")
	writeFile(m.t, file, job)
	m.runs++
	id, home := fmt.Sprint("traffic-", m.runs), m.us.Leader()
	before, start := m.counters(), time.Now()
	home.MustRun("job", "run", "-upload", "-id", id, file)
	time.Sleep(time.Second) // for the messages that end the shares
	bytes := m.counters()
	for name := range bytes {
		bytes[name] -= before[name] + int(m.idle[name]*time.Since(start).Seconds())
	}
	return home.Status(id), bytes
}

func (m *meter) check(situation string, got, limit int) {
	m.t.Helper()
	m.t.Logf("%-50s %10d, goal at most %10d", situation, got, limit)
	if got > limit {
		m.t.Errorf("%s: got %d, want at most %d", situation, got, limit)
	}
}

// regionalJob returns a job with 50 files in each region.
func (m *meter) regionalJob(name, rest string) string {
	inputs := ""
	for _, r := range m.regions() {
		dir := filepath.Join(r.Shared, name)
		inputs += fmt.Sprintf("input %[1]q {\nsource = %[2]q\nregion = %[1]q\n}\n", r.name, dir)
		for i := range 50 {
			writeFile(m.t, filepath.Join(dir, fmt.Sprint(i, ".log")), rand.Text())
		}
	}
	return fmt.Sprintf("job %q {\nreuse = true\n%ssplit { glob = \"/**/*.log\" }\noutput \"out\" {}\n%s\n%s\n}",
		name, inputs, rest, allRegions)
}

func (m *meter) changedFiles() {
	job := m.regionalJob("logs", `shell = "wc -c < ${item.path} > out/${item.name}.$(head -c 8 ${item.path})"`)
	m.run(job)
	s, bytes := m.run(job)
	m.check("nothing has changed: tasks", s.Partitions.Total-s.Partitions.Reused, 0)
	for name, n := range bytes {
		m.check("nothing has changed: bytes for "+name, n, 40_000)
	}
	for _, r := range m.regions() {
		writeFile(m.t, filepath.Join(r.Shared, "logs", "25a.log"), rand.Text())
	}
	s, _ = m.run(job)
	m.check("a new file in each region: tasks", s.Partitions.Total-s.Partitions.Reused, 3)
}

func randomBytes(n int) string {
	data := make([]byte, n)
	_, _ = rand.Read(data) // never fails
	return string(data)
}

func (m *meter) table() {
	writeFile(m.t, filepath.Join(m.dir, "table", "rates"), randomBytes(tableBytes))
	job := m.regionalJob("lookup", "input \"table\" {\nsource = \"table\"\nbroadcast = true\n}\n"+
		`shell = "cksum < table/rates > out/$(head -c 8 ${item.path})"`)
	_, bytes := m.run(job)
	for name, n := range bytes {
		m.check("a table for all tasks: bytes for "+name, n, tableBytes*11/10)
	}
	for _, r := range m.regions() {
		writeFile(m.t, filepath.Join(r.Shared, "lookup", "25a.log"), rand.Text())
	}
	_, bytes = m.run(job)
	for name, n := range bytes {
		m.check("that table in the next run: bytes for "+name, n, 50_000)
	}
}

func (m *meter) upload() {
	for i := range uploadFiles {
		writeFile(m.t, filepath.Join(m.dir, "photos", fmt.Sprintf("%02d", i)), randomBytes(uploadedSize))
	}
	s, bytes := m.run(`job "photos" {
  input "photos" { source = "photos" }
  split { glob = "*" }
  shell = "sleep 1; cksum ${item.path}"
  resources { cpu = 500 }
  ` + allRegions + "\n}")
	for _, r := range s.Regions {
		if !r.Home {
			k := r.Partitions.Succeeded
			m.check(fmt.Sprintf("%d of %d uploaded files: bytes for %s", k, uploadFiles, r.Name),
				bytes[r.Name], k*uploadedSize*12/10+packBytes)
		}
	}
}

func (m *meter) idleHome() {
	start := time.Now()
	s, _ := m.run("job \"small\" {\ncount = 4\nshell = \"date +%s%N\"\nresources { cpu = 500 }\n" + allRegions + "\n}")
	for _, r := range s.Regions {
		if !r.Home {
			m.check("the home has room: tasks in "+r.Name, r.Partitions.Total, 0)
		}
	}
	out := filepath.Join(m.dir, "small")
	m.us.Leader().MustRun("job", "results", "small", "-o", out)
	var latest int64
	for line := range strings.Lines(harness.ReadFile(m.t, out, "stdout")) {
		var nanos int64
		if _, err := fmt.Sscan(line, &nanos); err != nil {
			m.t.Fatal(err)
		}
		latest = max(latest, nanos)
	}
	m.check("the home has room: ms until all have started", int(time.Unix(0, latest).Sub(start).Milliseconds()), 5000)
}
