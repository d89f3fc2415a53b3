package pipelines

import (
	"encoding/pem"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// tumourStages merges lanes, pairs each tumour with its normal on two chromosomes, and gathers those.
const tumourStages = `
job "align" {
  input "reads" {
    source = "reads"
    files  = ["${row.file}"]
  }
  split { rows = "samples.csv" }
  shell = "echo align ${row.file} >> \"$RAN\"; grep -v bad reads/${row.file} > lanes/x"
  task "align" { trace = false }
  output "lanes" { intermediate = true }
}
job "merge" {
  input "lanes" { source = "job://align/lanes" }
  split {
    from     = "lanes"
    group_by = "sample"
  }
  shell = "echo merge ${row.sample} >> \"$RAN\"; grep -H . lanes/* > bam/x"
  task "merge" { trace = false }
  output "bam" { intermediate = true }
}
job "call" {
  input "tumour" {
    source = "job://merge/bam"
    where  = { status = "tumour" }
  }
  input "normal" {
    source = "job://merge/bam"
    where  = { status = "normal", patient = "${row.patient}" }
  }
  split {
    from  = ["tumour", "normal"]
    sweep = { chr = [1, 2] }
  }
  shell = "echo call ${row.sample} ${row.chr} >> \"$RAN\"; echo ${row.chr} $(cat tumour/x normal/x) > parts/x"
  task "call" { trace = false }
  output "parts" { intermediate = true }
}
job "gather" {
  input "parts" { source = "job://call/parts" }
  split {
    from     = "parts"
    group_by = "sample"
  }
  shell = "echo gather ${row.sample} >> \"$RAN\"; cat parts/* > vcf/${row.sample}"
  task "gather" { trace = false }
  output "vcf" {}
}
`

// lane is a row of the sheet. Its sample is N or T, and the number of the patient.
type lane struct{ sample, file, text string }

// laneModel predicts the result of tumourStages, and its tasks.
type laneModel struct {
	lanes []lane
	done  map[string]bool // the tasks that have succeeded, with all that they have read
}

func (m *laneModel) sheet() string {
	text := "sample,patient,status,file\n"
	for _, l := range m.lanes {
		text += fmt.Sprintf("%s,P%s,%s,%s\n", l.sample, l.sample[1:], map[byte]string{'N': "normal", 'T': "tumour"}[l.sample[0]], l.file)
	}
	return text
}

// run returns the tasks that run now, and the files of the last stage.
func (m *laneModel) run() (ran []string, files map[string]string, hasFailed bool) {
	task := func(name, reads string) {
		if !m.done[name+reads] {
			m.done[name+reads], ran = true, append(ran, name)
		}
	}
	merged, failed := map[string][]string{}, map[string]bool{}
	for _, l := range m.lanes {
		if l.text == "bad" {
			ran, failed[l.sample] = append(ran, "align "+l.file), true
		} else {
			task("align "+l.file, l.text)
		}
		merged[l.sample] = append(merged[l.sample], fmt.Sprintf("lanes/%d-x:%s", len(merged[l.sample])+1, l.text))
	}
	files = map[string]string{}
	for sample, lines := range merged {
		if !failed[sample] {
			task("merge "+sample, fmt.Sprint(lines))
		}
		if normal := "N" + sample[1:]; sample[0] == 'T' && !failed[sample] && !failed[normal] {
			both := strings.Join(slices.Concat(lines, merged[normal]), " ")
			for _, name := range []string{"call " + sample + " 1", "call " + sample + " 2", "gather " + sample} {
				task(name, both)
			}
			files[sample] = "1 " + both + "\n2 " + both + "\n"
		}
	}
	return ran, files, len(failed) > 0
}

// TestLaneHistories adds, moves, breaks and repairs lanes at random. After each step, -o equals a run from nothing and the model's result,
// and exactly the model's tasks have run. Every text is new, so that only a move can bring an earlier state back.
func TestLaneHistories(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p, r, m := newProject(t), rand.New(rand.NewPCG(seed, 0)), &laneModel{done: map[string]bool{}}
			p.write("p.hcl", tumourStages)
			texts := 0
			write := func(l *lane, isBad bool) {
				if texts++; isBad {
					l.text = "bad"
				} else {
					l.text = fmt.Sprint("text", texts)
				}
				p.write("reads/"+l.file, l.text+"\n")
			}
			add := func(sample string) {
				l := lane{sample: sample, file: fmt.Sprint("f", len(m.lanes))}
				write(&l, false)
				m.lanes = slices.Insert(m.lanes, r.IntN(len(m.lanes)+1), l)
			}
			for _, sample := range []string{"N1", "T1", "N2", "T2", "N1", "T2"} {
				add(sample)
			}
			for step := range 9 {
				i, bad := r.IntN(len(m.lanes)), slices.IndexFunc(m.lanes, func(l lane) bool { return l.text == "bad" })
				switch kind := r.IntN(5); {
				case step == 0:
				case bad >= 0 && kind < 3:
					write(&m.lanes[bad], false)
				case kind == 0:
					write(&m.lanes[i], true)
				case kind == 1:
					add(m.lanes[i].sample)
				case kind == 2:
					add(fmt.Sprint("N", step+2))
					add(fmt.Sprint("T", step+2))
				default:
					moved := m.lanes[i]
					m.lanes = slices.Insert(slices.Delete(m.lanes, i, i+1), r.IntN(len(m.lanes)), moved)
				}
				checkLaneStep(p, m, step)
			}
		})
	}
}

func checkLaneStep(p *project, m *laneModel, step int) {
	p.write("samples.csv", m.sheet())
	ran, want, hasFailed := m.run()
	code, fresh := map[bool]int{true: 3}[hasFailed], fmt.Sprint("fresh", step)
	p.run("state", code, "run", "p.hcl", "-o", "out")
	p.wantRan(fmt.Sprint("step ", step, " with ", m.lanes), ran...)
	p.run(fresh, code, "run", "p.hcl", "-o", fresh)
	p.ran()
	for _, dir := range []string{"out", fresh} {
		got := map[string]string{}
		for name, text := range p.tree(dir) {
			if sample, ok := strings.CutPrefix(name, "gather/vcf/"); ok && sample != "" {
				got[sample] = text
			}
		}
		if !maps.Equal(got, want) {
			p.t.Fatalf("step %d with %v: got %q in %s, want %q", step, m.lanes, got, dir, want)
		}
	}
}

const cleanSheet = "sample,patient,status,file\nN1,P1,normal,a\nT1,P1,tumour,b c\nN1,P1,normal,d\n"

func newTumourProject(t *testing.T) *project {
	p := newProject(t)
	p.write("p.hcl", tumourStages)
	for _, name := range []string{"a", "b c", "d"} {
		p.write("reads/"+name, name+"\n")
	}
	return p
}

// TestGroupErrors: an error in the sheet or the file is rejected before any task, with its row.
func TestGroupErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ row, old, text, want string }{
		{"T2,P2,tumour,a", "", "", `row 3 (sample=T2 patient=P2 status=tumour file=a chr=1) has no partner in input "normal"`},
		{"N2,P1,normal,a", "", "", `has 2 partners in input "normal"`},
		{",P1,normal,a", "", "", `row 4 (sample="" patient=P1 status=normal file=a) has an empty cell in column "sample"`},
		{"N1,P2,normal,a", "", "", `"P1" in row 1 and "P2" in row 4`},
		{"#N3,P1,normal,a", "", "", `samples.csv:5: "#N3" begins with #`},
		{"N1,P1,normal,https://lab.test/run/e", "", "", `source = "https://lab.test/run/"`},
		{"N1,P1,normal,/elsewhere/e", "", "", `the absolute path "/elsewhere/e" is not below`},
		{"", `{ status = "tumour" }`, `{ state = "tumour" }`, `selects by "state", which is no column of job "merge"`},
		{"", `{ status = "tumour" }`, `{ status = "tumor" }`,
			`selects none of the 2 rows of job "merge", in which status is "normal" or "tumour"`},
		{"", `{ status = "tumour" }`, `{ status = "${row.status}" }`, "in the first input of from"},
		{"", `"${row.patient}"`, `"P${row.patient}"`, "either text or one column"},
		{"", `"${row.patient}"`, `"${row.patent}"`, `did you mean "patient"`},
		{"", `group_by = "sample"`, `group_by = ["sample", "site"]`, `group_by "site" is not a column`},
		{"", `sweep = {`, "glob = \"*\"\nsweep = {", "the glob of a stage cannot be used together"},
	} {
		p := newTumourProject(t)
		p.write("p.hcl", strings.Replace(tumourStages, c.old, c.text, 1))
		p.write("samples.csv", cleanSheet+c.row)
		if out, err := p.command("state", "run", "p.hcl").CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("got %v and:\n%s\nwant an error with %q", err, out, c.want)
		}
		p.wantRan(c.want)
	}
}

// TestSheetsAsSaved: each of them gives the result of the clean one.
func TestSheetsAsSaved(t *testing.T) {
	t.Parallel()
	p := newTumourProject(t)
	web := httptest.NewTLSServer(http.FileServer(http.Dir(p.dir)))
	defer web.Close()
	p.write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})))
	p.env = []string{"SSL_CERT_FILE=" + filepath.Join(p.dir, "ca.pem")}
	p.link("link", "reads")
	below := func(dir, space string) string {
		return strings.NewReplacer(",a\n", ","+dir+"a\n", ",b c\n", ","+dir+"b"+space+"c\n").Replace(cleanSheet)
	}
	const want = "1 lanes/1-x:b c lanes/1-x:a lanes/2-x:d\n2 lanes/1-x:b c lanes/1-x:a lanes/2-x:d\n"
	for i, c := range []struct{ sheet, old, text string }{
		{cleanSheet, "", ""},
		{"Run of March,,,\n" + strings.Repeat("a note,,,\n", 99) + cleanSheet, "", ""},
		{strings.Replace(cleanSheet, "sample,patient,status,file", "Sample,PATIENT,Status,File", 1), "", ""},
		{cleanSheet + "# by hand, twice\n#T9,P9,tumour,gone\n", `split { rows = "samples.csv" }`,
			"split {\nrows = \"samples.csv\"\ncomments = true\n}"},
		{below(p.dir+"/reads/", " "), "", ""},
		{below(p.dir+"/reads/", " "), `source = "reads"`, `source = "link"`},
		{below(web.URL+"/reads/", "%20"), `source = "reads"`, `source = "` + web.URL + `/reads/"`},
		{below(web.URL+"/reads/", "%20"), `source = "reads"`, `source = "` + web.URL + `/reads"`},
	} {
		p.write("p.hcl", strings.Replace(tumourStages, c.old, c.text, 1))
		p.write("samples.csv", c.sheet)
		out := fmt.Sprint("out", i)
		if p.run(out, 0, "run", "p.hcl", "-o", out); p.tree(out)["gather/vcf/T1"] != want {
			t.Errorf("%q: got %q, want %q", c.sheet, p.tree(out), want)
		}
	}
}

// TestNearMissOfWhere: the sample would drop out silently.
func TestNearMissOfWhere(t *testing.T) {
	t.Parallel()
	p := newTumourProject(t)
	p.write("samples.csv", cleanSheet+"T3,P1,Tumour,a\n")
	if out := p.run("state", 0, "job", "validate", "p.hcl"); !strings.Contains(out, `row 3 has "Tumour" in column "status"`) {
		t.Errorf("got\n%s\nwant a warning", out)
	}
}

// TestTrialOfGroups: a trial takes a whole patient, also if it uploads, and the full run reuses it.
func TestTrialOfGroups(t *testing.T) {
	t.Parallel()
	p := newTumourProject(t)
	p.write("samples.csv", strings.Replace(cleanSheet, "T1,", "T2,P2,tumour,e\nN2,P2,normal,f\nT1,", 1))
	if out := p.run("state", 0, "run", "p.hcl", "-limit", "1"); !strings.Contains(out, "takes 3 of the 5 rows") {
		t.Errorf("got\n%s\nwant the number of rows", out)
	}
	p.wantRan("the trial", "align a", "align b c", "align d", "merge N1", "merge T1", "call T1 1", "call T1 2", "gather T1")
	p.write("reads/e", "e\n")
	p.write("reads/f", "f\n")
	p.run("state", 0, "run", "p.hcl")
	p.wantRan("the full run", "align e", "align f", "merge N2", "merge T2", "call T2 1", "call T2 2", "gather T2")
	if out := p.run("state", 0, "run", "-dry-run", "p.hcl"); strings.Contains(out, "changed") {
		t.Errorf("got the plan\n%s\nwant nothing to run", out)
	}
}

// TestValuesOfGroups: a task gets the columns in which its rows agree, and none in which they differ.
func TestValuesOfGroups(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("samples.csv", "sample,site,lane\nA,liver,1\nB,lung,2\nA,liver,3\n")
	p.write("worker.py", `import json, os
replies = open(os.environ["SHEAF_WORKER_OUT"], "w")
print('{"ready":1}', file=replies, flush=True)
for line in open(os.environ["SHEAF_WORKER_IN"]):
    request = json.loads(line)
    with open(os.path.join(request["out"], request["row"]["sample"]), "w") as out:
        print(sorted(request["row"]), sorted(k for k in request["env"] if "ROW" in k), file=out)
    print(json.dumps({"id": request["id"], "exit_code": 0}), file=replies, flush=True)
`)
	p.write("p.hcl", `job "first" {
  split {
    rows     = "samples.csv"
    group_by = ["sample", "site"]
  }
  shell = "echo ${row.site} ${partition.row.lane} > o/${row.sample}"
  output "o" {}
}
job "second" {
  input "i" { source = "job://first/o" }
  split { from = "i" }
  shell = "python3 worker.py"
  task "t" {
    worker {}
  }
  output "o" {}
}`)
	got := p.script("agent run p.hcl -o out >&2; cat out/first/o/* out/second/o/*; cut -d , -f 1-4 out/second/results.csv")
	const want = `liver 1
lung 2
['sample', 'site'] ['SHEAF_ROW_SAMPLE', 'SHEAF_ROW_SITE']
['lane', 'sample', 'site'] ['SHEAF_ROW_LANE', 'SHEAF_ROW_SAMPLE', 'SHEAF_ROW_SITE']
sample,site,lane,status
A,liver,,succeeded
B,lung,2,succeeded
`
	if got = strings.NewReplacer("\r", "", "\ufeff", "").Replace(got); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	p.write("p.hcl", strings.Replace(harness.ReadFile(t, p.dir, "p.hcl"), "partition.row.lane", "row.lane", 1))
	if out := p.run("state", 2, "run", "p.hcl"); !strings.Contains(out, `"1" in row 1 and "3" in row 3`) {
		t.Errorf("got\n%s\nwant the two rows", out)
	}
}

// TestStageWithOwnShell: the check of a script's values took each column of a stage for a parameter of a sweep, and crashed.
func TestStageWithOwnShell(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("p.hcl", `job "first" {
  split { rows = [{ sample = "a", lane = "1" }] }
  shell = "echo > o/x"
  output "o" {}
}
job "second" {
  input "i" { source = "job://first/o" }
  split {
    from  = "i"
    sweep = { chr = ["X"] }
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo ${row.lane} ${row.chr}"]
    }
  }
}`)
	if got := p.script("agent run p.hcl"); got != "1 X\n" {
		t.Errorf("got %q, want the lane and the chromosome", got)
	}
}

// TestEditsOfLinkedStage: each of these edits leaves the row and the upstream outputs as they are, and changes what the task sees.
func TestEditsOfLinkedStage(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	const jobs = `job "x" {
  split { rows = [{ sample = "S", patient = "P" }] }
  shell = "echo X > o/f"
  output "o" {}
}
job "y" {
  input "i" { source = "job://x/o" }
  split { from = "i" }
  shell = "echo Y > o/f"
  output "o" {}
}
job "both" {
  input %q { source = "job://x/o" }
  input %q { source = "job://y/o" }
  split {
    from     = ["a", "b"]
    group_by = %q
  }
  shell = "echo ${item.key} $(cat a/* b/*) > o/f"
  output "o" {}
}`
	for _, c := range [][4]string{{"a", "b", "sample", "S X Y\n"}, {"b", "a", "sample", "S Y X\n"}, {"b", "a", "patient", "P Y X\n"}} {
		p.write("p.hcl", fmt.Sprintf(jobs, c[0], c[1], c[2]))
		if got := p.script("agent run p.hcl -o out; cat out/both/o/f"); got != c[3] {
			t.Errorf("%q: got %q, want %q", c[:3], got, c[3])
		}
	}
}

// TestGroupsOfEqualItems: two inputs have a file of the same name, and those are different samples.
func TestGroupsOfEqualItems(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("a/x", "A")
	p.write("b/x", "B")
	p.write("p.hcl", `job "first" {
  input "a" { source = "a" }
  input "b" { source = "b" }
  split { glob = "/*/*" }
  shell = "cat ${item.path} > o/f"
  output "o" { intermediate = true }
}
job "second" {
  input "i" { source = "job://first/o" }
  split {
    from     = "i"
    group_by = "item"
  }
  shell = "cat i/* > o/f"
  output "o" {}
}`)
	if out := p.run("state", 3, "run", "p.hcl"); !strings.Contains(out, `both have the item "x"`) {
		t.Errorf("got\n%s\nwant an error about the two files", out)
	}
}

// TestValuesThatWouldVanish: each of these jobs would succeed with a wrong result.
func TestValuesThatWouldVanish(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	p.write("study/samples.csv", "sample,group\nliver,case\n")
	p.write("shared/reads/liver", "")
	p.write("shared/tools/main.sh", ". tools/group.sh")
	p.write("shared/tools/group.sh", "# not $SHEAF_ROW_SAMPLE\necho ${SHEAF_ROW_GROUP:-control}")
	const job = `variable "sheet" { default = "samples.csv" }
job "j" {
  input "reads" {
    source = "reads"
    files  = ["${row.sample}"]
  }
  input "tools" { source = "tools" }
  split { rows = var.sheet }
  shell = "sh tools/main.sh > o/${row.sample}.txt %s"
  output "o" {}
}`
	try := func(code int, want string) {
		t.Helper()
		got := p.script(fmt.Sprintf("cd study; exits %d agent run ../shared/p.hcl -var sheet=samples.csv -o ../out 2>&1", code))
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
	p.write("shared/p.hcl", fmt.Sprintf(job, ""))
	try(2, `"tools/group.sh" reads SHEAF_ROW_GROUP`)
	p.write("shared/p.hcl", fmt.Sprintf(job, "# SHEAF_ROW_GROUP"))
	if try(0, "1 succeeded"); p.tree("out")["j/o/liver.txt"] != "case\n" {
		t.Errorf("got %q, want the group from the sheet of the study", p.tree("out"))
	}
	p.write("study/samples.csv", "sample,group\n,case\n")
	try(3, `column "sample" is empty`)
	p.write("shared/samples.csv", "sample,group\nexample,x\n")
	try(2, "shared/samples.csv")
}

// TestTumoursExample types the commands of examples/tumours, with the real programs, and compares the result with that of its Snakefile.
func TestTumoursExample(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	commands, want := p.copyExample("tumours")
	if got := p.script(commands); got != want {
		t.Errorf("got %q, want the README's %q", got, want)
	}
	p.script(`snakemake -q --cores 2 --scheduler greedy
		diff <(ls vcf) <(ls result/gather/vcf)
		for vcf in vcf/*; do grep -v '^#' "$vcf" > want; grep -v '^#' "result/gather/$vcf" > got; cmp want got; done`)
}
