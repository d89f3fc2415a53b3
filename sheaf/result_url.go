package sheaf

import "strings"

// resultScheme begins the URL of an output of a run's result.
const resultScheme = "job://"

// CutResult splits job://NAME/OUTPUT. producer is the name of a job, or the ID of a run if the source is pinned to one. ok is
// false for other sources.
func CutResult(source string) (producer, output string, ok bool) {
	rest, ok := strings.CutPrefix(source, resultScheme)
	if !ok {
		return "", "", false
	}
	producer, output, ok = strings.Cut(rest, "/")
	output = strings.TrimSuffix(output, "/")
	return producer, output, ok && producer != "" && output != "" && !strings.Contains(output, "/")
}

// ResultURL returns the source URL of an output of a job's or run's result.
func ResultURL(producer, output string) string { return resultScheme + producer + "/" + output }
