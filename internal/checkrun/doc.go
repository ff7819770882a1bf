// Package checkrun runs a check or a repair of package check, and reports in the types of the
// control socket. A mounted and an unmounted directory therefore produce the same output.
package checkrun
