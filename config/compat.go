package config

// This file keeps released names working.

// Doubts is a released name.
//
// Deprecated: Use [Config.Warnings].
func (c *Config) Doubts() []*Error {
	return c.Warnings()
}
