package health

// encryptionKey finds a missing or wrong encryption key.
func encryptionKey(m mount) finding {
	e := m.Encryption
	if e == nil || e.Error == "" {
		return finding{}
	}
	f := finding{
		problem: "the encryption key is missing or wrong, so tierfs cannot read encrypted objects",
		fix: "set encryption.identity_file or encryption.identity_command to an identity that opens the store's keys, and run " +
			m.command("reload") + "; see docs/reference/encryption.md",
		detail: e.Error, since: e.Since,
	}
	if e.State == "on" {
		f.problem = "the encryption key is missing or wrong, so nothing is uploaded or evicted, and reads of evicted data may fail"
	}
	return f
}

// encryptionSettings finds settings that do not agree with the store's keys.
func encryptionSettings(m mount) finding {
	e := m.Encryption
	if e == nil || e.Warning == "" {
		return finding{}
	}
	f := finding{
		problem: "the encryption settings do not agree with the keys in the store",
		fix:     "follow the advice in the details, and run " + m.command("reload") + "; see docs/reference/encryption.md",
		detail:  e.Warning,
	}
	if e.State == "off" {
		f.problem = "the store has encryption keys, but this volume uploads in the clear"
	}
	return f
}
