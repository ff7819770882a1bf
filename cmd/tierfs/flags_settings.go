package main

import (
	"fmt"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/config"
	"github.com/tierfs/tierfs/internal/base/exitcode"
	"github.com/tierfs/tierfs/internal/mount/settings"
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

// fromFlag and storeArgument are the origins of a store that no other flag may contradict.
const (
	fromFlag      = "--from"
	storeArgument = "STORE"
)

// storeFlag is --from, which names the store of a command that has no mount.
type storeFlag struct{ into *[]config.Setting }

func (f *storeFlag) String() string { return "" }
func (f *storeFlag) Type() string   { return "URL" }

// Set implements pflag.Value.
func (f *storeFlag) Set(value string) error { return (&urlFlag{f.into, fromFlag}).Set(value) }

// checkOneStore fails if another flag contradicts --from or STORE. The later flag would otherwise
// win, and the command would act on a store that the user did not mean.
func checkOneStore(settings []config.Setting) error {
	for _, from := range settings {
		for _, other := range settings {
			if (from.Where == fromFlag || from.Where == storeArgument) && other.Path == from.Path && path.Clean(other.Value) != path.Clean(from.Value) {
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

// addSettingFlags gives a command --config, --store and a flag for each setting. Flags that
// have no effect on the command are hidden; see commandSettings.
func addSettingFlags(cmd *cobra.Command) *settingFlags { return addSettingFlagsOf(cmd, cmd.Name()) }

// addSettingFlagsOf is addSettingFlags for a command that has another name in commandSettings.
func addSettingFlagsOf(cmd *cobra.Command, command string) *settingFlags {
	f := &settingFlags{}
	flags := cmd.Flags()
	flags.StringVar(&f.file, "config", "", "read the settings from this `FILE` (default "+config.DefaultFile+", if it exists)")
	flags.Var(&urlFlag{&f.settings, "--store"}, "store", "the object store: fs:/dir, s3://bucket/prefix, gs://bucket/prefix or az://account/container/prefix")
	for _, k := range config.Keys() {
		if k.Secret { // every user can see the command line of a process
			continue
		}
		names := []string{k.Flag}
		if short := shortFlags[k.Path]; short != "" {
			names = append(names, short)
		}
		// pflag would take text in back quotes for the placeholder of the value.
		usage := strings.ReplaceAll(k.Help, "`", `"`) + " Sets " + k.Path + "."
		for i, name := range names {
			flag := flags.VarPF(&settingFlag{&f.settings, k, name}, name, "", usage)
			flag.Hidden = i == 0 && k.Path != "encryption.identity_file" || k.Path == "mount.sidecar" && command != "mount"
			if !affects(k, command) {
				flag.Hidden = true
				flag.Annotations = map[string][]string{noEffect: {}}
			}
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
		return nil, exitcode.Usage(err)
	}
	return settings.Load(in)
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

// lacksUnit reports whether a size or a rate is only a number.
func lacksUnit(value string) bool {
	return strings.Trim(strings.TrimSuffix(value, "/s"), "0123456789._, ") == ""
}
