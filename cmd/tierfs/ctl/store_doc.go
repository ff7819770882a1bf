// Package storectl runs the recovery commands that need more than one store or more than a store:
// restore and attach. It opens what the settings and the arguments name, and calls the packages of
// internal/recovery. It also lists the names in a store, for the shell completion. It prints
// nothing.
package ctl
