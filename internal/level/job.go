package level

import "github.com/sheaf-run/agent/sheaf"

// OfJob returns the level that a job needs, and what in it needs that level. Earlier versions would ignore the setting.
func OfJob(j *sheaf.Job) (needs int, what string) {
	if what = settingOfRecovery(j); what != "" {
		return Recovery, what
	}
	if what = settingOfStarts(j); what != "" {
		return Starts, what
	}
	if what = laterSetting(j); what != "" {
		return Items, what
	}
	if j.Multiregion != nil {
		return Regions, "runs over several regions"
	}
	return First, ""
}

// settingOfRecovery names a setting that needs [Recovery], or returns "".
func settingOfRecovery(j *sheaf.Job) string {
	if j.Trigger != nil && j.Trigger.When != "" {
		return "triggers with a marker file"
	}
	if s := j.Split; s != nil && (s.Separator != "" || s.Quotes != "") {
		return "jobs with separator or quotes"
	}
	if len(sheaf.SharedVariables(j.Split.Columns())) > 0 {
		return "tables whose columns share a variable"
	}
	return ""
}

// settingOfStarts names a setting that needs [Starts], or returns "".
func settingOfStarts(j *sheaf.Job) string {
	switch {
	case j.Trigger != nil:
		return "jobs with a trigger"
	case len(j.Parameters) > 0:
		return "jobs with parameters"
	case j.Templated:
		return "jobs with ${schedule.…}"
	case j.Keep > 0:
		return "jobs with keep"
	case len(j.Notify) > 0:
		return "jobs with notify"
	}
	return ""
}

// laterSetting names a setting that needs [Items], or returns "".
func laterSetting(j *sheaf.Job) string {
	if s := j.Split; s != nil {
		switch {
		case s.Each:
			return "jobs with each"
		case s.Rows != nil:
			return "jobs with rows"
		case len(s.Sweep) > 0:
			return "jobs with a sweep"
		case s.Records != "" || s.Header > 0:
			return "jobs with records"
		}
	}
	if j.Failure.KeepOutput {
		return "jobs with keep_output"
	}
	outputs, tasks := j.Outputs, []*sheaf.Task{&j.Task}
	if j.Reduce != nil {
		outputs, tasks = append(outputs[:len(outputs):len(outputs)], j.Reduce.Outputs...), append(tasks, &j.Reduce.Task)
	}
	for _, o := range outputs {
		if o.Path == sheaf.WorkingDir {
			return "outputs of the working directory"
		}
		if o.Header > 0 {
			return "outputs with a header"
		}
	}
	for _, t := range tasks {
		switch {
		case len(t.Files) > 0:
			return "jobs with files"
		case t.Resources.Cores > 0:
			return "jobs with cores"
		case len(t.Resources.Devices) > 0:
			return "jobs with devices"
		}
	}
	return ""
}
