package main

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/human"
)

// The annotations of a flag that describe its value.
const (
	placeholderKey = "placeholder" // the name of the value, if the flag's usage does not give it
	choicesKey     = "choices"     // the valid values, if there are few
)

func annotate(f *pflag.Flag, key string, values ...string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[key] = values
}

// setChoices records the valid values of a flag, for the completion.
func setChoices(flags *pflag.FlagSet, name string, values ...string) {
	annotate(flags.Lookup(name), choicesKey, values...)
}

// placeholderOf returns the name of a flag's value, and the flag's description. Without an
// annotation, the name is the word that the description has in back quotes. FILE and DIR are the
// names of paths.
func placeholderOf(f *pflag.Flag) (placeholder, text string) {
	if name := f.Annotations[placeholderKey]; name != nil {
		return name[0], f.Usage
	}
	return pflag.UnquoteUsage(f)
}

// settingPlaceholder returns the name of a setting's value, which is usually the last word of the
// setting.
func settingPlaceholder(path string) string {
	switch path {
	case "kafka.command_config":
		return "FILE"
	case "mount.source", "mount.mountpoint", "cache.path", "store.fs.path":
		return "DIR"
	}
	last := path[strings.LastIndexAny(path, "._")+1:]
	if strings.HasPrefix(path, "prices.") && last != "currency" {
		return "PRICE"
	}
	return strings.ToUpper(last)
}

// describeFlag returns a flag as it is typed, and its description.
func describeFlag(f *pflag.Flag) (term, text string) {
	term = human.When(f.Shorthand != "", "-"+f.Shorthand+", ") + "--" + f.Name
	if f.NoOptDefVal != "" { // a switch, which needs no value
		return term, f.Usage
	}
	placeholder, text := placeholderOf(f)
	if !slices.Contains([]string{"", "0", "0s", "[]"}, f.DefValue) {
		text += " (default " + strings.Trim(f.DefValue, "[]") + ")"
	}
	return term + " " + placeholder, text
}
