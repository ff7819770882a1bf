// Package cli has the work that commands do in their own process, other than mounting and recovery:
// doctor, estimate, bench, the manual pages, and the control of running mounts (mountctl).
// cmd/tierfs parses their flags and prints their results.
package cli
