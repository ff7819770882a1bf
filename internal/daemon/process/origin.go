package process

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/internal/config"
	"github.com/tierfs/tierfs/internal/daemon/supervisor"
)

// keptOrigin names the memfd that contains the settingsOrigin. The supervisor keeps it.
const keptOrigin = "origin"

// settingsOrigin records where the settings of a mount come from, so that a reload can read them
// again.
type settingsOrigin struct {
	File  string           `json:"file"`
	Flags []config.Setting `json:"flags"`
	// Values repeats the values of Flags, because a JSON string cannot contain a path that is not
	// UTF-8. It is nil for a mount of 0.4.0 or earlier.
	Values [][]byte `json:"values"`
	// Fixed has the settings that only a new mount can change. It is nil if they are unknown.
	Fixed map[string]string `json:"fixed"`
}

// originOf returns the origin of settings that are not resolved yet.
func originOf(in config.Input, c *config.Config) (settingsOrigin, error) {
	o := settingsOrigin{File: in.File, Flags: in.Flags, Fixed: c.Fixed()}
	if o.File == "" {
		return o, nil
	}
	var err error
	o.File, err = filepath.Abs(o.File)
	return o, err
}

// memfd returns a memfd that contains the origin as JSON.
func (o settingsOrigin) memfd() (*os.File, error) {
	for _, flag := range o.Flags {
		o.Values = append(o.Values, []byte(flag.Value))
	}
	text, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	return newMemfd(keptOrigin, text)
}

// ConfigFileOf returns the settings file that was named for the mount, or "" if none is known.
func ConfigFileOf(keeper *supervisor.Keeper) string {
	o, _ := ReadOrigin(keeper) // a reload reports the error
	return o.File
}

// ReadOrigin returns where the settings of this mount come from.
func ReadOrigin(keeper *supervisor.Keeper) (o settingsOrigin, err error) {
	fd, ok := keeper.Take(keptOrigin)
	if !ok {
		return o, errors.New("the version that created this mount did not record where its settings come from; unmount and mount once to enable reloading")
	}
	f := os.NewFile(uintptr(fd), keptOrigin)
	defer f.Close()
	err = json.NewDecoder(io.NewSectionReader(f, 0, 1<<20)).Decode(&o)
	for i := range min(len(o.Flags), len(o.Values)) {
		o.Flags[i].Value = string(o.Values[i])
	}
	return o, err
}
