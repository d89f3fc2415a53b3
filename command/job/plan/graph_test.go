package plan

import (
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestJobGraph: each job appears where its inputs come from, and names stay text.
func TestJobGraph(t *testing.T) {
	reads := func(name, producer string) sheaf.StandingInput {
		return sheaf.StandingInput{Name: name, Source: sheaf.ResultURL(producer, "out")}
	}
	g := NewGraph([]sheaf.Standing{
		{Name: "index", Inputs: []sheaf.StandingInput{reads("t", "thumbs"), reads("w", "words")}, OnChange: []string{"t"}},
		{Name: "mail", Inputs: []sheaf.StandingInput{reads("i", "index")}, OnChange: []string{"i"}},
		{Name: "thumbs", Inputs: []sheaf.StandingInput{{Name: "photos", Source: `s3://a"b\N/`}}, OnChange: []string{"photos"}},
		{Name: "tick"},
		{Name: "words", Inputs: []sheaf.StandingInput{reads("l", "gone")}},
	})
	var text, dot strings.Builder
	if err := g.WriteTree(&text); err != nil {
		t.Fatal(err)
	}
	if want := `s3://a"b\N/
└─→ thumbs
   └─→ index
      └─→ mail
tick
job://gone/out
└─ words
   └─ index (see above)
`; text.String() != want {
		t.Errorf("got\n%s\nwant\n%s", text.String(), want)
	}
	if err := g.WriteDot(&dot); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`  "source s3://a\"b\\N/" [shape=folder, label="s3://a\"b\\N/"]`, `  "job thumbs" -> "job index" [label="t"]`,
		`  "job words" -> "job index" [label="w", style=dashed]`,
	} {
		if !strings.Contains(dot.String(), want+"\n") {
			t.Errorf("got\n%s\nwant the line %s", dot.String(), want)
		}
	}
}
