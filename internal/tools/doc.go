// Package tools has the checks that `make lint` runs on the repository itself, and the test runner.
package tools
