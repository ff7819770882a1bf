// Package takeover tests that a mount survives the death or the upgrade of its daemon, under its
// own supervisor and under systemd's protocol, and what happens if a takeover fails.
package takeover
