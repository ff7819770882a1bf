// Package cli has the work that commands do in their own process, other than mounting: doctor,
// estimate, bench, the control of running mounts (mountctl), and the steps around a restore or an
// attach (storectl). cmd/tierfs parses their flags and prints their results.
package cli
