package rows

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/sheaf"
)

// sheet returns a first job. Spaces separate the rows, the first of which has the names, and commas the values.
func sheet(text string) *sheaf.Job {
	lines := strings.Fields(text)
	table := &sheaf.Rows{Columns: strings.Split(lines[0], ",")}
	for _, line := range lines[1:] {
		table.Values = append(table.Values, strings.Split(line, ","))
	}
	return &sheaf.Job{Name: "first", Split: &sheaf.Split{Rows: table}}
}

// testInput is an input of a stage under test.
type testInput struct {
	stage         *Stage
	mount         string
	where, unless sheaf.Cells
	allowEmpty    bool
}

// derive returns a stage, and the members of each of its rows. Its inputs are called a, b and so on. script is the task's text.
func derive(split sheaf.Split, script string, inputs ...testInput) (stage *Stage, members []string, err error) {
	job, first := &sheaf.Job{Name: "next", Split: &split}, inputs[0].stage.Job.Split
	job.Task.Env, split.From = map[string]string{"X": script}, &sheaf.From{Pairs: true}
	split.From.Columns = slices.Concat(first.Columns(), split.AddedColumns())
	split.From.Key = slices.Concat(first.Key(), split.AddedColumns())
	var upstream []*Stage
	for i, x := range inputs {
		in := sheaf.Input{Name: string(rune('a' + i)), Mount: x.mount, AllowEmpty: x.allowEmpty}
		if in.Mount == "" {
			in.Mount = "/" + in.Name
		}
		if x.where != nil {
			in.Where = &x.where
		}
		if x.unless != nil {
			in.Unless = &x.unless
		}
		job.Inputs, split.From.Inputs, upstream = append(job.Inputs, in), append(split.From.Inputs, in.Name), append(upstream, x.stage)
	}
	stage = &Stage{Job: job, Origin: fmt.Sprintf("%p", job)}
	err = Derive(job, upstream, func(row Row) error {
		var names []string
		for _, a := range row.Members {
			m, _ := shard.ParseMember(a.Tag)
			names = append(names, fmt.Sprint(m.Prefix, a.Input, m.Partition))
		}
		stage.Rows, members = append(stage.Rows, sheaf.RowKey(row.Values)), append(members, strings.Join(names, "+"))
		return nil
	})
	return stage, members, err
}

func TestDerive(t *testing.T) {
	first := func(text string) *Stage {
		stage, err := FirstStage(sheet(text))
		if err != nil {
			t.Fatal(err)
		}
		return stage
	}
	after := func(split sheaf.Split, in testInput) *Stage {
		stage, _, err := derive(split, "", in)
		if err != nil {
			t.Fatal(err)
		}
		return stage
	}
	type inputs = []testInput
	none, bySample := sheaf.Split{}, sheaf.Split{GroupBy: "sample"}
	chromosomes := sheaf.Split{Sweep: []sheaf.Parameter{{Name: "chr", Values: []string{"1..2"}}}}
	lanes := first("sample,patient,status,lane N1,P1,n,a T2,P2,t,b T1,P1,t,c N2,P2,n,d N1,P1,n,e")
	samples := after(bySample, testInput{stage: lanes})
	tumours := testInput{stage: samples, where: sheaf.Cells{"status": "t"}}
	normals := testInput{stage: lanes, unless: sheaf.Cells{"status": "t"}}
	partner := testInput{stage: samples, where: sheaf.Cells{"status": "n", "patient": "${row.patient}"}}
	scattered, replicates := after(chromosomes, tumours), first("sample,lane A,x A,x")
	for name, c := range map[string]struct {
		split  sheaf.Split
		script string
		inputs inputs
		want   string // the members of each row, or a part of the error
	}{
		"groups in the order of their first rows": {bySample, "${row.patient}", inputs{{stage: lanes}}, "1-a0+2-a4 1-a1 1-a2 1-a3"},
		"two columns":       {sheaf.Split{GroupBy: "status", GroupAlso: []string{"patient"}}, "", inputs{normals}, "1-a0+2-a4 1-a3"},
		"padded positions":  {bySample, "", inputs{{stage: first("sample,n" + strings.Repeat(" A,1", 10))}}, "01-a0+02-a1+"},
		"unless":            {none, "", inputs{normals}, "a0 a3 a4"},
		"pairs and a sweep": {chromosomes, "", inputs{tumours, partner}, "a1+b3 a1+b3 a2+b0 a2+b0"},
		"common keys":       {none, "", inputs{{stage: lanes}, {stage: samples}}, "a0+b0 a1+b1 a2+b2 a3+b3 a4+b0"},
		"a gathered input beside one that is not": {bySample, "", inputs{{stage: scattered}, {stage: samples}},
			"1-a0+2-a1+b1 1-a2+2-a3+b2"},
		"a group's column outside the key": {sheaf.Split{GroupBy: "patient"}, "", inputs{tumours, {stage: samples}},
			"1-a1+1-b1+2-b3 1-a2+1-b0+2-b2"},
		"a sweep before the groups": {sheaf.Split{Sweep: chromosomes.Sweep, GroupBy: "chr"}, "", inputs{tumours}, "1-a1+2-a2 1-a1+2-a2"},
		"branches in one mount": {none, "", inputs{tumours, {stage: samples, mount: "/a", where: sheaf.Cells{"patient": "P1"}}},
			"a1 a2+b2 b0"},
		"gathered from one mount": {sheaf.Split{GroupBy: "patient"}, "", inputs{tumours, {stage: samples, mount: "/a"}},
			"1-a1+1-b1+2-b3 1-a2+2-b0+1-b2"},
		"an optional partner": {none, "", inputs{tumours, {stage: samples, where: sheaf.Cells{"sample": "T1"}, allowEmpty: true}},
			"a1 a2+b2"},
		"replicates": {none, "", inputs{{stage: replicates}, {stage: replicates}}, "a0+b0 a1+b1"},

		"replicates of other partitions": {none, "", inputs{{stage: replicates}, {stage: after(none, testInput{stage: replicates})}},
			"row 1 (sample=A lane=x) has 2 partners"},
		"no partner": {none, "", inputs{tumours, {stage: samples, where: sheaf.Cells{"sample": "N1", "patient": "${row.patient}"}}},
			`row 2 (sample=T2 patient=P2 status=t lane=b) has no partner in input "b", which has no row with sample=N1 patient=P2`},
		"two partners": {none, "", inputs{{stage: samples}, {stage: lanes}},
			`has 2 partners in input "b": rows 1 and 5 both have sample=N1`},
		"a mixed column": {bySample, "${row.lane}", inputs{{stage: lanes}},
			`"lane" has several values in one group: "a" in row 1 and "e" in row 5`},
		"mixed before":      {none, "$SHEAF_ROW_LANE", inputs{{stage: samples}}, `"a" in row 1 and "e" in row 5`},
		"mixed elsewhere":   {none, "${row.lane}", inputs{tumours}, "a1 a2"},
		"mixed in where":    {none, "", inputs{{stage: samples, where: sheaf.Cells{"lane": "a"}}}, `"lane" has several values`},
		"mixed in group_by": {sheaf.Split{GroupBy: "lane"}, "", inputs{{stage: samples}}, `"lane" has several values`},
		"an unknown column": {none, "", inputs{{stage: lanes, unless: sheaf.Cells{"state": "t"}}},
			`selects by "state", which is no column`},
		"an empty key":   {bySample, "", inputs{{stage: first("sample,lane A,x ,y")}}, `row 2 (sample="" lane=y) has an empty cell`},
		"no row":         {none, "", inputs{{stage: lanes, where: sheaf.Cells{"status": "T"}}}, "selects none of the 5 rows"},
		"a swept key":    {chromosomes, "", inputs{{stage: scattered}}, `adds the column "chr"`},
		"a missing key":  {none, "", inputs{{stage: scattered}, {stage: samples, mount: "/a"}}, "share a mount, but the rows"},
		"different keys": {none, "", inputs{{stage: lanes}, {stage: samples, mount: "/a"}}, "share a mount, but the rows"},
	} {
		_, members, err := derive(c.split, c.script, c.inputs...)
		got := strings.Join(members, " ")
		if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && got != c.want && !strings.HasSuffix(c.want, "+") ||
			err == nil && !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}

func numbers(t *testing.T, job *sheaf.Job) (found []int) {
	arranged, err := Arrange(job, OfSplit(job.Split))
	if err == nil {
		err = arranged(func(row Row) error {
			if !slices.Equal(row.Values, job.Split.Rows.Values[row.Number-1]) {
				t.Errorf("got %q as row %d", row.Values, row.Number)
			}
			found = append(found, row.Number)
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestArrange: groups keep the order of their first rows and of their members, and a limit counts whole groups.
func TestArrange(t *testing.T) {
	for seed := range uint64(200) {
		r, text := rand.New(rand.NewPCG(seed, 0)), "g"
		var order []int
		groups := map[int][]int{}
		for number := range 1 + r.IntN(20) {
			g := r.IntN(5)
			if text += fmt.Sprint(" ", g); groups[g] == nil {
				order = append(order, g)
			}
			groups[g] = append(groups[g], number+1)
		}
		job := sheet(text)
		job.Split.GroupBy, job.Split.Limit = "g", r.IntN(4)
		var want []int
		for _, g := range order[:job.Split.Limited(len(order))] {
			want = append(want, groups[g]...)
		}
		if got := numbers(t, job); !slices.Equal(got, want) {
			t.Fatalf("%q with the limit %d: got the rows %v, want %v", text, job.Split.Limit, got, want)
		}
	}
}

func TestTiesOfTrial(t *testing.T) {
	same := sheaf.Tie{Own: []string{"sample"}, Other: []string{"sample"}}
	control := sheaf.Tie{Own: []string{"control"}, Other: []string{"sample"}}
	for _, c := range []struct {
		limit int
		ties  []sheaf.Tie
		want  []int
	}{
		{2, nil, []int{1, 2}},
		{1, []sheaf.Tie{same}, []int{1, 6}},
		{1, []sheaf.Tie{control}, []int{1, 4, 5}}, // the empty cells of C and D tie nothing
		{1, []sheaf.Tie{same, control}, []int{1, 4, 5, 6}},
		{2, []sheaf.Tie{control}, []int{1, 2, 3, 4, 5}},
		{1, []sheaf.Tie{{}}, []int{1, 2, 3, 4, 5, 6}},
	} {
		job := sheet("sample,control A,C B,D D, C, E,C A,")
		job.Split.Limit, job.Split.Ties = c.limit, c.ties
		if got := numbers(t, job); !slices.Equal(got, c.want) {
			t.Errorf("%d with %v: got the rows %v, want %v", c.limit, c.ties, got, c.want)
		}
	}
}

// BenchmarkDerive gathers lanes into samples of two, and into one.
func BenchmarkDerive(b *testing.B) {
	for _, n := range []int{100_000, 1_000_000} {
		lanes := &Stage{Job: sheet("sample,all,lane")}
		for i := range n {
			lanes.Rows = append(lanes.Rows, fmt.Sprintf("s%d\tx\tlane%d.fq", i/2, i))
		}
		for _, column := range []string{"sample", "all"} {
			b.Run(fmt.Sprint(n, "/", column), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if _, _, err := derive(sheaf.Split{GroupBy: column}, "", testInput{stage: lanes}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
