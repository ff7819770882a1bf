package main

import (
	"fmt"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/settings"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
)

// settingFlags are the flags of a command that reads settings.
type settingFlags struct {
	file     string
	settings []config.Setting // in the order in which they were given
}

// settingFlag is a flag for one setting.
type settingFlag struct {
	into *[]config.Setting
	key  config.Key
	flag string
}

func (f *settingFlag) String() string { return "" }
func (f *settingFlag) Type() string   { return "value" }

// Set implements pflag.Value.
func (f *settingFlag) Set(value string) error {
	*f.into = append(*f.into, config.Setting{Path: f.key.Path, Value: value, Where: "--" + f.flag})
	return nil
}

// urlFlag is a flag whose value is the URL of a store.
type urlFlag struct {
	into *[]config.Setting
	flag string
}

func (f *urlFlag) String() string { return "" }
func (f *urlFlag) Type() string   { return "URL" }

// Set implements pflag.Value.
func (f *urlFlag) Set(value string) error {
	list, err := config.StoreURL(value, f.flag)
	*f.into = append(*f.into, list...)
	return err
}

// The origins of a store. No other flag may contradict fromFlag and storeArgument.
const (
	storeFlag     = "--store"
	fromFlag      = "--from"
	storeArgument = "STORE"
)

// storeUsage returns the description of --store or --from.
func storeUsage(what string) string {
	return what + ": fs:/dir, s3://bucket/prefix, gs://bucket/prefix or az://account/container/prefix"
}

// showFromFlag makes the help of a command without a mount show --from instead of --store. Every
// command that reads settings accepts both.
func showFromFlag(cmd *cobra.Command, what string) {
	hideUnusedFlags(cmd, "store")
	from := cmd.Flags().Lookup("from")
	from.Hidden = false
	from.Usage = storeUsage(what) + "; --store is the same"
}

// checkOneStore fails if another flag contradicts --from or STORE. The later flag would otherwise
// win, and the command would act on a store that the user did not mean.
func checkOneStore(settings []config.Setting) error {
	for _, from := range settings {
		for _, other := range settings {
			namesStore := from.Where == fromFlag || from.Where == storeArgument
			if namesStore && other.Path == from.Path && path.Clean(other.Value) != path.Clean(from.Value) {
				return fmt.Errorf("%s sets %s to %q, but %s sets it to %q; name the store only once, with %[1]s",
					from.Where, from.Path, from.Value, other.Where, other.Value)
			}
		}
	}
	return nil
}

// shortFlags maps settings to a second, shorter flag.
var shortFlags = map[string]string{
	"store.take_ownership": "take-ownership",
	"mount.layout":         "layout",
	"mount.sidecar":        "sidecar",
}

// addSettingFlags gives a command --config, --store, --from and a flag for each setting that it
// uses; see commandSettings.
func addSettingFlags(cmd *cobra.Command) *settingFlags { return addSettingFlagsOf(cmd, cmd.Name()) }

// addSettingFlagsOf is addSettingFlags for a command that has another name in commandSettings.
func addSettingFlagsOf(cmd *cobra.Command, command string) *settingFlags {
	f := &settingFlags{}
	flags := cmd.Flags()
	flags.StringVar(&f.file, "config", "", "read the settings from this `FILE` (default "+config.DefaultFile+", if it exists)")
	for _, name := range []string{"store", "from"} {
		flag := flags.VarPF(&urlFlag{&f.settings, "--" + name}, name, "", storeUsage("the object store"))
		flag.Hidden = name == "from"
		annotate(flag, placeholderKey, "STORE")
	}
	for _, k := range config.Keys() {
		if k.Secret || !affects(k, command) { // every user can see the command line of a process
			continue
		}
		names := []string{k.Flag}
		if short := shortFlags[k.Path]; short != "" {
			names = append(names, short)
		}
		usage := strings.ReplaceAll(k.Help, "`", `"`) + " Sets " + k.Path + "."
		for i, name := range names {
			flag := flags.VarPF(&settingFlag{&f.settings, k, name}, name, "", usage)
			longForm := i == 0 && k.Path != "encryption.identity_file"
			onlyForMount := k.Path == "mount.sidecar" && command != "mount"
			flag.Hidden = longForm || onlyForMount
			annotate(flag, placeholderKey, settingPlaceholder(k.Path))
			if k.Bool {
				flag.NoOptDefVal = "true"
			}
		}
	}
	return f
}

// load returns the validated effective settings. extra has the settings from positional arguments.
func (f *settingFlags) load(p *program, extra ...config.Setting) (*config.Config, error) {
	in := f.input(p, extra...)
	if err := checkOneStore(in.Flags); err != nil {
		return nil, human.Usage(err)
	}
	c, err := settings.Load(in)
	if err == nil {
		p.advice = storeconn.Advice(c, f.storeFlags())
	}
	return c, err
}

// input returns the sources of the settings: the file, the environment and the flags.
func (f *settingFlags) input(p *program, extra ...config.Setting) config.Input {
	file := f.file
	for _, entry := range p.environ {
		if value, ok := strings.CutPrefix(entry, config.FileVariable+"="); ok && file == "" {
			file = value
		}
	}
	return config.Input{File: file, Env: p.environ, Flags: append(f.settings, extra...)}
}

// storeFlags returns the flags that a printed command needs besides the store's URL, to reach the
// store as this command does. Each is quoted for a shell, and follows a space.
func (f *settingFlags) storeFlags() string {
	var flags strings.Builder
	flags.WriteString(human.Flag("--config", f.file))
	for _, s := range f.settings {
		inURL := s.Where == fromFlag || s.Where == storeFlag
		hasPassword := s.Path == "store.proxy" && strings.Contains(s.Value, "@")
		if !inURL && !hasPassword && listsSetting(readSettings, s.Path) {
			flags.WriteString(" " + s.Where + "=" + human.ShellQuote(s.Value))
		}
	}
	return flags.String()
}

// lacksUnit reports whether a size or a rate is only a number.
func lacksUnit(value string) bool {
	return strings.Trim(strings.TrimSuffix(value, "/s"), "0123456789._, ") == ""
}
