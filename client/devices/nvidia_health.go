package devices

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// healthInterval is the interval between checks of NVIDIA's cards. A check may wake all of them.
const healthInterval = 30 * time.Second

// smiFailures are the exit codes of nvidia-smi with which the cards that it does not list cannot be used.
var smiFailures = map[int]string{
	8:  "a power cable is not attached",
	9:  "the driver is not loaded",
	10: "the kernel detected an interrupt issue",
	15: "a GPU has fallen off the bus",
	18: "the driver and its library have different versions",
}

// smiList is a result of `nvidia-smi -L`.
type smiList struct {
	output string
	code   int
}

// listCards runs `nvidia-smi -L`. If that gives no exit code, as after a timeout, the last result still holds.
func (r *Reader) listCards(ctx context.Context) error {
	output, err := r.smi(ctx, "-L")
	r.checkAt = time.Now().Add(healthInterval)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		r.lastList = smiList{output, exit.ExitCode()}
	} else if err == nil {
		r.lastList = smiList{output: output}
	}
	return err
}

// cardsChanged checks the cards if that is due, and reports whether nvidia-smi lists them differently.
func (r *Reader) cardsChanged(ctx context.Context) bool {
	if r.checkAt.IsZero() || time.Now().Before(r.checkAt) {
		return false
	}
	before := r.lastList
	_ = r.listCards(ctx) // Read reports errors
	return r.lastList != before
}

// hasError reports whether the output has a card's bus address, as in errors, instead of its entry.
func (l smiList) hasError(c card) bool {
	return c.bus != "" && c.index == "" && strings.Contains(strings.ToLower(l.output), strings.ToLower(c.bus))
}

// problem returns why a device does not work, or "". c is the device's card or MIG instance.
func (l smiList) problem(cards []card, d *device, c card) string {
	for _, x := range cards {
		hasSameFile := x.minor != "" && x.minor == minorNumber(d)
		if l.hasError(x) && (x.bus == c.bus || hasSameFile) {
			return "nvidia-smi cannot reach the GPU at " + x.bus
		}
	}
	if c.index != "" || l.code == 0 || slices.ContainsFunc(cards, l.hasError) {
		return "" // it is listed, or the failure is another card's
	}
	if reason, ok := smiFailures[l.code]; ok {
		return fmt.Sprintf("nvidia-smi exited with code %d: %s", l.code, reason)
	}
	if slices.ContainsFunc(cards, func(x card) bool { return x.index != "" }) {
		return fmt.Sprintf("nvidia-smi exited with code %d and lists only other GPUs", l.code)
	}
	return ""
}
