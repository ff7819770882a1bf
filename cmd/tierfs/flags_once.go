package main

import (
	"errors"

	"github.com/spf13/pflag"
)

var errRepeated = errors.New("is repeated, but takes only one value")

// onceFlag is a flag that refuses a second value, which would silently replace the first.
type onceFlag struct {
	pflag.Value
	set bool
}

// Set implements pflag.Value.
func (f *onceFlag) Set(value string) error {
	if f.set {
		return errRepeated
	}
	f.set = true
	return f.Value.Set(value)
}

// refuseRepeats makes each of the named flags a onceFlag.
func refuseRepeats(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		f := flags.Lookup(name)
		f.Value = &onceFlag{Value: f.Value}
	}
}
