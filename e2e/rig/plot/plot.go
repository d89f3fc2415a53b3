// Package plot draws line plots next to each other as SVG, for the documentation's measurements and simulations.
package plot

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"strconv"
)

// Dimensions, in SVG units.
const (
	panelWidth   = 350.0
	panelHeight  = 220.0
	top, left    = 50.0, 50.0
	panelPitch   = 430.0 // distance between the left edges of two panels
	bottomMargin = 60.0
	charWidth    = 6.0 // approximate width of a character
)

// colors are the colours of lines, in the order in which their names first appear.
var colors = []string{"#b0413e", "#d99a2b", "#2a6f97", "#4f8a4c", "#6d4c91", "#555555"}

// Scale is an axis.
type Scale struct {
	From, To float64 // values outside are drawn at the edge
	Log      bool    // requires From > 0
	Ticks    []float64
}

// Line is a series of points. Lines with the same name share a colour and an entry in the legend.
type Line struct {
	Name   string
	Points [][2]float64
}

// Panel is one of the plots.
type Panel struct {
	Title, XLabel string // titles above the panel and below the horizontal axis
	X, Y          Scale
	Lines         []Line
	Reference     float64 // a dashed horizontal line, for example for a target; 0 for none
}

// SVG draws panels from left to right, with the legend above.
func SVG(panels []Panel) []byte {
	var b bytes.Buffer
	width, height := left+panelPitch*float64(len(panels))-30, top+panelHeight+bottomMargin
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" font-family="sans-serif" font-size="11">`+"\n", width,
		height)
	fmt.Fprintf(&b, `<rect width="%.0f" height="%.0f" fill="#fff"/>`+"\n", width, height)
	colorByName := map[string]string{}
	x := left
	for i, p := range panels {
		for _, l := range p.Lines {
			if colorByName[l.Name] != "" {
				continue
			}
			colorByName[l.Name] = colors[len(colorByName)%len(colors)]
			fmt.Fprintf(&b, `<rect x="%.0f" y="12" width="10" height="10" fill="%s"/><text x="%.0f" y="21">%s</text>`+"\n", x,
				colorByName[l.Name], x+15, html.EscapeString(l.Name))
			x += 35 + charWidth*float64(len(l.Name))
		}
		p.draw(&b, left+panelPitch*float64(i), colorByName)
	}
	b.WriteString("</svg>\n")
	return b.Bytes()
}

func (p *Panel) draw(b *bytes.Buffer, x0 float64, colorByName map[string]string) {
	fmt.Fprintf(b, `<path d="M%.0f %.0fV%.0fH%.0f" fill="none" stroke="#444"/>`+"\n", x0, top, top+panelHeight, x0+panelWidth)
	fmt.Fprintf(b, `<text x="%.0f" y="%.0f" font-weight="bold">%s</text>`+"\n", x0, top-8, html.EscapeString(p.Title))
	fmt.Fprintf(b, `<text x="%.0f" y="%.0f" text-anchor="middle">%s</text>`+"\n", x0+panelWidth/2, top+panelHeight+34,
		html.EscapeString(p.XLabel))
	x := func(v float64) float64 { return x0 + panelWidth*p.X.position(v) }
	y := func(v float64) float64 { return top + panelHeight*(1-p.Y.position(v)) }
	for _, v := range p.X.Ticks {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="middle" fill="#444">%s</text>`+"\n", x(v), top+panelHeight+16, formatTick(v))
	}
	for _, v := range p.Y.Ticks {
		fmt.Fprintf(b, `<text x="%.1f" y="%.1f" text-anchor="end" fill="#444">%s</text>`+"\n", x0-6, y(v)+4, formatTick(v))
	}
	if p.Reference != 0 {
		fmt.Fprintf(b, `<path d="M%.0f %.1fh%.0f" stroke="#888" stroke-dasharray="4 3"/>`+"\n", x0, y(p.Reference), panelWidth)
	}
	for _, l := range p.Lines {
		b.WriteString(`<path d="M`)
		for _, point := range l.Points {
			fmt.Fprintf(b, "%.1f %.1f ", x(point[0]), y(point[1]))
		}
		fmt.Fprintf(b, `" fill="none" stroke="%s" stroke-width="1.6"/>`+"\n", colorByName[l.Name])
	}
}

// position returns a value's position on the axis, from 0 to 1.
func (s Scale) position(v float64) float64 {
	from, to := s.From, s.To
	if s.Log {
		v, from, to = math.Log(max(v, from)), math.Log(from), math.Log(to)
	}
	return min(max((v-from)/(to-from), 0), 1)
}

// formatTick formats the value of a tick, with k and M for thousands and millions.
func formatTick(v float64) string {
	switch {
	case v >= 1e6:
		return strconv.FormatFloat(v/1e6, 'g', 3, 64) + " M"
	case v >= 1e4:
		return strconv.FormatFloat(v/1e3, 'g', 3, 64) + " k"
	}
	return strconv.FormatFloat(v, 'g', 4, 64)
}

// Decades returns a logarithmic axis that contains all values, with a tick at each power of ten.
func Decades(values []float64) Scale {
	s := Scale{From: math.Inf(1), To: math.Inf(-1), Log: true}
	for _, v := range values {
		if v > 0 {
			s.From, s.To = min(s.From, math.Floor(math.Log10(v))), max(s.To, math.Ceil(math.Log10(v)))
		}
	}
	if s.From > s.To {
		s.From, s.To = 0, 0
	}
	s.To = max(s.To, s.From+1)
	for e := s.From; e <= s.To; e++ {
		s.Ticks = append(s.Ticks, math.Pow(10, e))
	}
	s.From, s.To = s.Ticks[0], s.Ticks[len(s.Ticks)-1]
	return s
}

// Steps returns a linear axis from 0 that contains a positive value, with a tick at each step.
func Steps(step, value float64) Scale {
	s := Scale{Ticks: []float64{0}}
	for s.To < value {
		s.To += step
		s.Ticks = append(s.Ticks, s.To)
	}
	return s
}
