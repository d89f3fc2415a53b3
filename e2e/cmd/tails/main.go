// Tails simulates runs whose partitions differ widely in duration, with and without the leader's measures against
// tails. It uses the agent's own scheduler and straggler decisions on simulated nodes. It prints how close such runs
// come to an ideal schedule, the cost, and how often the ETA was right, and plots them. Fixed seeds make the results
// reproducible.
package main

import (
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"text/tabwriter"
)

// The target: 100 nodes, 10,000 partitions, with a random slowness for each attempt and node.
const (
	nodes               = 100
	tasks               = 10_000
	paretoShape         = 1.5
	makespanTarget      = 1.15 // relative to the ideal schedule
	duplicateWorkTarget = 0.05 // share of the work that may be done twice
)

// load describes how long partitions take.
type load struct {
	name     string
	duration func(r *rand.Rand, node int) float64 // ms
	size     func(r *rand.Rand) float64           // of a partition, a factor for its duration; nil means 1
}

var loads = []load{
	{"pareto", func(r *rand.Rand, _ int) float64 { return 1000 * math.Pow(1-r.Float64(), -1/paretoShape) }, nil},
	{"uniform", func(r *rand.Rand, _ int) float64 { return 1000 * (0.5 + r.Float64()) }, nil},
	{"exponential", func(r *rand.Rand, _ int) float64 { return 1000 * r.ExpFloat64() }, nil},
	{"slow nodes", func(r *rand.Rand, node int) float64 {
		slow := 1.0
		if node%20 == 0 {
			slow = 8
		}
		return 1000 * slow * (0.8 + 0.4*r.Float64())
	}, nil},
	{"by size", func(r *rand.Rand, _ int) float64 { return 1000 * (0.8 + 0.4*r.Float64()) }, func(r *rand.Rand) float64 {
		return math.Exp(r.NormFloat64())
	}},
}

// mitigationNames names the measures against tails.
var mitigationNames = []string{noMitigation: "nothing", retract: "taking back", backups: "and backups",
	largestFirst: "and the largest first"}

func main() {
	seeds := flag.Int("seeds", 20, "simulations of each kind")
	plot := flag.String("plot", "", "file for a plot of the target's load, as SVG")
	flag.Parse()
	if err := run(os.Stdout, *seeds, *plot); err != nil {
		fmt.Fprintln(os.Stderr, "tails:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, seeds int, plot string) error {
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t,
		"LOAD\tMITIGATION\tTIMES THE IDEAL\tWORST\tWASTED\tWORST\tPAIRED\tWORST\tTOTAL\tWORST\tBACKUPS\tFIRST\tABANDONED\t"+
			"RETRACTED\tETA RIGHT AT 25 %\t50 %\t75 %\t90 %\tITS RANGE")
	for _, l := range loads {
		var all [][]outcome
		for m := range mitigationNames {
			if m == largestFirst && l.size == nil {
				continue
			}
			all = append(all, simulations(l, m, seeds))
			fmt.Fprintf(t, "%s\t%s\t%s\n", l.name, mitigationNames[m], row(all[m]))
		}
		if plot != "" && l.name == "pareto" {
			if err := os.WriteFile(plot, draw(all), 0o644); err != nil {
				return fmt.Errorf("write the plot: %w", err)
			}
		}
	}
	return t.Flush()
}

func simulations(l load, mitigation, seeds int) (list []outcome) {
	for s := range seeds {
		list = append(list, simulate(setup{nodes: nodes, slots: 1, tasks: tasks, mitigation: mitigation, seed: uint64(s + 1), load: l}))
	}
	return list
}

// ideal returns the end of a schedule without gaps and without wasted work, in ms.
func (o *outcome) ideal() float64 { return o.committed / nodes }

func (o *outcome) ratio() float64       { return o.makespan / o.ideal() }
func (o *outcome) wastedShare() float64 { return o.wasted / o.committed }
func (o *outcome) pairedShare() float64 { return o.paired / (o.committed + o.wasted) }

// totalWork returns the work of all attempts, relative to that of the first attempts if they had all run to the end.
func (o *outcome) totalWork() float64 { return (o.committed + o.wasted) / o.first }

// etaHolds reports whether the end was within the predicted range.
func (o *outcome) etaHolds(e eta) bool {
	left := o.makespan - e.time
	return left >= e.low-500 && left <= e.high+500 // the agent shows whole seconds
}

func row(list []outcome) string {
	n := float64(len(list))
	var backupCount, won, abandoned, retracted, factor float64
	counts := map[float64]float64{}
	for i := range list {
		o := &list[i]
		backupCount, won, abandoned, retracted = backupCount+float64(o.backups)/n, won+float64(o.won)/n, abandoned+float64(o.abandoned)/n,
			retracted+float64(o.retracted)/n
		for _, e := range o.etas {
			if o.etaHolds(e) {
				counts[e.share]++
			}
			factor += math.Log(max(e.high, 1000)/max(e.low, 1000)) / n / float64(len(o.etas))
		}
	}
	ratio, worst := medianAndMax(list, (*outcome).ratio)
	wasted, worstWasted := medianAndMax(list, (*outcome).wastedShare)
	paired, worstPaired := medianAndMax(list, (*outcome).pairedShare)
	all, worstTotal := medianAndMax(list, (*outcome).totalWork)
	s := fmt.Sprintf("%.3f\t%.3f\t%.1f %%\t%.1f %%\t%.2f %%\t%.2f %%\t%.3f\t%.3f\t%.0f\t%.0f\t%.0f\t%.0f",
		ratio, worst, wasted*100, worstWasted*100, paired*100, worstPaired*100, all, worstTotal, backupCount, won, abandoned, retracted)
	for _, share := range etaCheckpoints {
		s += fmt.Sprintf("\t%.0f %%", counts[share]/n*100)
	}
	return s + fmt.Sprintf("\tx %.2f", math.Exp(factor))
}

// medianAndMax returns the median and the maximum of a figure.
func medianAndMax(list []outcome, metric func(*outcome) float64) (median, worst float64) {
	var all []float64
	for i := range list {
		all = append(all, metric(&list[i]))
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)-1]
}
