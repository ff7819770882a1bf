package config

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/objstore/location"
)

// Each kind of store that package location declares has its section in the settings, can be chosen,
// and is in the pages for users.
func TestEveryStore(t *testing.T) {
	adopt, err := os.ReadFile("../../docs/install.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range location.Kinds() {
		c := Default()
		c.Store.Backend = name
		if err := c.Validate(); err != nil {
			t.Error(err)
		}
		if !strings.Contains(help["store.backend"], name) {
			t.Errorf("the help of store.backend does not say %q", name)
		}
		if !strings.Contains(strings.ToLower(string(adopt)), name) {
			t.Errorf("docs/install.md does not say how a volume is put into %s", name)
		}
		mark, found := "mark", false
		for _, k := range c.keys() {
			if s, ok := k.field.Addr().Interface().(*string); ok && strings.HasPrefix(k.path, "store."+name+".") {
				*s, found = mark, true
			}
		}
		if !found {
			t.Errorf("config.Store has no field for [store.%s]", name)
		}
		there := reflect.ValueOf(c.Store.Location())
		for i := range there.NumField() {
			if there.Type().Field(i).Tag.Get("toml") == name && there.Field(i).Field(0).String() != mark {
				t.Errorf("config.Store.Location leaves out [store.%s]", name)
			}
		}
	}
}
