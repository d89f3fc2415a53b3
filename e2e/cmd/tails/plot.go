package main

import (
	"slices"

	"github.com/sheaf-run/agent/e2e/rig/plot"
)

// maxPlottedRatio is the longest run that the plot of busy slots shows, relative to the ideal schedule.
const maxPlottedRatio = 4.0

// draw plots the busy slots of the first simulation next to the ends of all simulations.
func draw(all [][]outcome) []byte {
	return plot.SVG([]plot.Panel{busySlotsPanel(all), makespanPanel(all)})
}

// busySlotsPanel plots the number of busy slots over the time of the first simulation, relative to the ideal schedule.
func busySlotsPanel(all [][]outcome) plot.Panel {
	p := plot.Panel{Title: "Busy slots, seed 1", XLabel: "time, in times of the ideal schedule",
		Y: plot.Scale{To: nodes, Ticks: []float64{0, nodes / 2, nodes}}}
	for m := range all {
		p.X.To = max(p.X.To, min(all[m][0].ratio(), maxPlottedRatio))
	}
	for x := 0.0; x <= p.X.To; x += 0.5 {
		p.X.Ticks = append(p.X.Ticks, x)
	}
	for m := range all {
		o := &all[m][0]
		var points [][2]float64
		n, at := 0, -1.0
		for _, s := range o.steps {
			n += s.delta
			if x := float64(s.time) / o.ideal(); x <= p.X.To && x-at >= p.X.To/350 { // skip steps too fine to see
				points, at = append(points, [2]float64{x, float64(n)}), x
			}
		}
		points = append(points, [2]float64{min(o.ratio(), p.X.To), float64(n)})
		p.Lines = append(p.Lines, plot.Line{Name: mitigationNames[m], Points: points})
	}
	return p
}

// makespanPanel plots the ends of all simulations, from the best to the worst, on a scale of factors.
func makespanPanel(all [][]outcome) plot.Panel {
	p := plot.Panel{Title: "End, in times of the ideal schedule", XLabel: "simulations, the best first", Reference: makespanTarget,
		X: plot.Scale{To: 1}, Y: plot.Scale{From: 1, To: 8, Log: true, Ticks: []float64{1, makespanTarget, 1.5, 2, 4, 8}}}
	for m := range all {
		var ratios []float64
		for i := range all[m] {
			ratios = append(ratios, all[m][i].ratio())
		}
		slices.Sort(ratios)
		var points [][2]float64
		for i, r := range ratios {
			points = append(points, [2]float64{(float64(i) + 0.5) / float64(len(ratios)), r})
		}
		p.Lines = append(p.Lines, plot.Line{Name: mitigationNames[m], Points: points})
	}
	return p
}
