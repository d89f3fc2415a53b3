package output

import (
	"fmt"
	"strconv"
	"time"
)

// Duration formats a duration with at most two units, rounded down: "50ms", "2.1s", "1m30s", "3d4h". The web page has the same format.
func Duration(d time.Duration) string {
	twoUnits := func(large, small time.Duration, largeName, smallName string) string {
		if rest := d % large / small; rest > 0 {
			return fmt.Sprintf("%d%s%d%s", d/large, largeName, rest, smallName)
		}
		return fmt.Sprintf("%d%s", d/large, largeName)
	}
	switch {
	case d < time.Second:
		return max(d, 0).Truncate(time.Millisecond).String()
	case d < 10*time.Second:
		return strconv.FormatFloat(float64(d.Milliseconds()/100)/10, 'f', -1, 64) + "s"
	case d < time.Minute:
		return d.Truncate(time.Second).String()
	case d < time.Hour:
		return twoUnits(time.Minute, time.Second, "m", "s")
	case d < 24*time.Hour:
		return twoUnits(time.Hour, time.Minute, "h", "m")
	}
	return twoUnits(24*time.Hour, time.Hour, "d", "h")
}
