// Package tools has the checks of the repository itself, which `make lint` and `make test` run, and
// the reporter of test results.
package tools
