package leader

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/sheaf"
)

// scenarioMonth comes before the days of a scenario. It begins on a Monday.
const scenarioMonth = "1999-11-"

// TestSliceScenarios plays testdata/slices. A file declares jobs a, b, … and then has the lines that playLine knows. In place of
// jobs, the line "upgrade" continues the recording that has the file's name.
func TestSliceScenarios(t *testing.T) {
	files, _ := filepath.Glob("testdata/slices/*.txt")
	if len(files) == 0 {
		t.Fatal("found no scenario")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var jobs []chainJob
			var lines [][]string
			var recording string
			for line := range strings.Lines(string(text)) {
				switch words := strings.Fields(line); {
				case len(words) == 0 || words[0] == "#":
				case words[0] == "upgrade":
					recording = strings.TrimSuffix(filepath.Base(file), ".txt")
				case words[0] == "job":
					jobs = append(jobs, parseScenarioJob(words[2:]))
				default:
					lines = append(lines, words)
				}
			}
			play := func(w *chainSim) {
				for _, words := range lines {
					w.playLine(words[0], words[1], words[2:])
				}
			}
			if recording != "" {
				playAfterUpgrade(t, 0, recording, play)
				return
			}
			playChain(t, 0, func(*rand.Rand) []chainJob { return jobs }, func(w *chainSim) {
				w.pass(time.Minute)
				play(w)
			})
		})
	}
}

func parseScenarioJob(words []string) chainJob {
	settings := map[string]string{}
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		settings[name] = value
	}
	j := chainJob{follows: settings["follows"], dayFrom: settings["from"], weekdays: settings["weekdays"]}
	_, j.dated = settings["feed"]
	j.seconds, _ = strconv.Atoi(settings["seconds"])
	j.keep, _ = strconv.Atoi(settings["keep"])
	if _, ok := settings["watches"]; ok {
		j.bucket = 1
	}
	if day := settings["fails"]; day != "" {
		j.badDay = scenarioMonth + day
	}
	return j
}

func (w *chainSim) playLine(verb, name string, args []string) {
	var days []sheaf.Params
	for _, day := range args {
		days = append(days, sheaf.Params{"day": scenarioMonth + day})
	}
	switch verb {
	case "deliver":
		for _, day := range days {
			w.change(name)
			w.requestWith(name, day, true)
			w.pass(20 * time.Second)
		}
	case "change":
		w.change(name)
		w.pass(time.Minute)
	case "break", "mend":
		w.update(func() { w.job(name).broken = verb == "break" })
	case "pause":
		w.pause(name)
	case "resume":
		w.resume(name)
	case "recreate":
		w.writeJob(fsm.WriteStanding_WHAT_DELETE, w.job(name))
		w.submit(w.job(name))
	case "use-time":
		w.submitWith(name, func(job *sheaf.Job) { job.Templated, job.Task.Env["TIME"] = true, "${schedule.time}" })
	case "match-nothing":
		w.emptyDay(name, days[0]["day"])
	case "skip":
		w.try(&fsm.SkipSlice{Namespace: "default", Name: name, Slice: fsm.NewSliceRecord(days[0], nil)})
	case "backfill":
		w.playBackfill(name, sheaf.BackfillRequest{Slices: days})
	case "keep":
		keep, _ := strconv.Atoi(args[0])
		keys := w.chainEnv().Forgettable(w.standing(name), keep, math.MaxInt64)
		w.try(&fsm.ForgetSlices{Namespace: "default", Name: name, Index: w.store.Snapshot().Index(), Keys: keys})
	default:
		w.settle()
		got := strings.ReplaceAll(strings.Join(w.observeJob(verb, name), " "), scenarioMonth, "")
		if want := strings.Join(args, " "); got != want {
			w.t.Errorf("%s %s: got %q, want %q", verb, name, got, want)
		}
	}
}

func (w *chainSim) observeJob(verb, name string) (words []string) {
	list, _ := w.chainEnv().Status(w.standing(name))
	switch verb {
	case "status":
		for _, s := range list {
			words = append(words, fmt.Sprint(s.Params["day"], ":", s.State))
		}
	case "outdated":
		for _, s := range list {
			if s.Outdated {
				words = append(words, s.Params["day"])
			}
		}
	case "open":
		for _, s := range list {
			if s.State.IsOpen() {
				words = append(words, s.Params.String())
			}
		}
	case "runs": // each with what it has read
		for _, r := range w.runsOf(name) {
			var reads []string
			for _, read := range r.reads {
				reads = append(reads, read.job+read.day)
			}
			words = append(words, strings.Join(reads, "+"))
		}
	case "notified":
		words, _ = w.notifications(name)
	default:
		w.t.Fatalf("unknown line %q", verb)
	}
	return words
}
