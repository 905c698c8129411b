package keys

// TaskQueues returns the Space for the permits of queue limits. No namespace contains '@', so they share no
// key with a limit of any name.
func (s Space) TaskQueues() Space {
	s.prefix += "@queue:"
	return s
}

// LimitOverrides is the key of what operators have set for all limits. It shares its slot with the keys below.
func (s Space) LimitOverrides() string { return s.limits("overrides") }

// LimitBackoffs is the key of the backoffs of all limits.
func (s Space) LimitBackoffs() string { return s.limits("backoffs") }

// LimitBudget is the key of a task queue's token budget.
func (s Space) LimitBudget(queue string) string { return s.limits("budget:" + Escape(queue)) }

// LimitSent is the key that keeps the tokens of a process from being charged twice.
func (s Space) LimitSent(process string) string { return s.limits("sent:" + Escape(process)) }

// LimitReport is the key of a process's report on its limits and waiters.
func (s Space) LimitReport(process string) string { return s.limits("report:" + Escape(process)) }

// LimitReports is the key that lists the processes with a report.
func (s Space) LimitReports() string { return s.limits("reports") }

func (s Space) limits(part string) string { return s.tagged("@limits", "0") + ":" + part }
