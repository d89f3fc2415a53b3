package output

import "fmt"

// Hours formats reserved hours with two decimals. It returns "0" only for exactly 0.
func Hours(h float64) string {
	switch {
	case h == 0:
		return "0"
	case h < 0.01:
		return "<0.01"
	}
	return fmt.Sprintf("%.2f", h)
}
