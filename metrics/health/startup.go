package health

// startupNeedsStore finds remote data that the broker reads at startup.
func startupNeedsStore(m mount) finding {
	if m.StartupError == "" {
		return finding{}
	}
	return finding{
		problem: "data that the broker reads at startup is remote, and cannot be downloaded: " + m.StartupError,
		fix:     "fix that error; until then, a restart of the broker needs the store",
	}
}
