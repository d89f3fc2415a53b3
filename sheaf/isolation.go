package sheaf

const (
	// ExecIsolationAttribute says how the driver exec hides the agent's files from its tasks.
	ExecIsolationAttribute = "driver.exec.isolation"
	// OnlyAdministrators is its value if the driver cannot, and so runs only the jobs of administrators.
	OnlyAdministrators = "administrators"
	// OnlyAdministratorsReason explains that to the submitters of other jobs.
	OnlyAdministratorsReason = "has neither root nor Landlock to hide its files, so it runs only the exec tasks of administrators " +
		"(hide_files = false allows all)"
)
