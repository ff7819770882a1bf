package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/human"
)

// flagError adds advice to an error about a flag. It removes the value, which may be a secret.
func flagError(cmd *cobra.Command, err error) error {
	if wrong, ok := errors.AsType[*config.Error](err); ok {
		return wrong // it has no secrets
	}
	if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // the flag belongs to a mistyped command
		return rejectUnknownCommand(cmd, cmd.Flags().Args())
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && errors.Is(err, errRepeated) {
		return fmt.Errorf("--%s %w", invalid.GetFlag().Name, errRepeated) // the value may have a password
	}
	unknown, isUnknown := errors.AsType[*pflag.NotExistError](err)
	if before, _, ok := strings.Cut(err.Error(), "="); ok { // as in "unknown shorthand flag: 'p' in -password=..."
		err = errors.New(before + "=***")
	}
	if !isUnknown {
		return err
	}
	name, _, _ := strings.Cut(cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName()), "=")
	return fmt.Errorf("%w; %s", err, flagAdvice(cmd, name))
}

func flagAdvice(cmd *cobra.Command, name string) string {
	if k, ok := secretKey(name); ok {
		return fmt.Sprintf("other users can read a command line, so set %s, or %s in the settings file", k.Env, k.Path)
	}
	if isSettingFlag(name) && cmd.Flags().Lookup("config") != nil {
		return "that setting has no effect on `" + cmd.CommandPath() + "`, so omit the flag"
	}
	if advice := alternativesWithFlag(cmd, name); advice != "" {
		return advice + "; `" + helpLine(cmd) + "` lists the flags of this command"
	}
	if near := nearestFlag(cmd.Flags(), name); near != "" {
		return "did you mean --" + near + "?"
	}
	return "`" + helpLine(cmd) + "` lists the flags"
}

// nearestFlag returns the flag that was probably meant by name, or "".
func nearestFlag(flags *pflag.FlagSet, name string) string {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return human.SuggestName(name, names)
}

// isSettingFlag reports whether a name is the long flag of a setting.
func isSettingFlag(name string) bool {
	return slices.ContainsFunc(config.Keys(), func(k config.Key) bool { return k.Flag == name })
}

// secretKey returns the secret setting that would have this flag.
func secretKey(flag string) (config.Key, bool) {
	for _, k := range config.Keys() {
		if k.Secret && k.Flag == flag {
			return k, true
		}
	}
	return config.Key{}, false
}
