package workload

import "github.com/sheaf-run/agent/command/term/output"

// WarnAboutSidecars warns once if objects that will run have files beside them that their tasks do not get.
func (w *Work) WarnAboutSidecars(ui *output.UI) {
	if w.Plan == nil {
		return
	}
	if warning := w.Plan.SidecarWarning(); warning != "" {
		ui.Warn(warning)
	}
}
