// Package storectl runs the recovery commands that need more than one store or more than a store:
// restore and attach. It opens what the settings and the arguments name, and calls the packages of
// internal/recovery. It prints nothing.
package storectl
