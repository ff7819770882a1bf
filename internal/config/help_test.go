package config

import (
	"maps"
	"testing"
)

// TestEverySettingHasHelp checks that each setting is explained, and that help has no other entries.
func TestEverySettingHasHelp(t *testing.T) {
	left := maps.Clone(help)
	for _, k := range Keys() {
		if k.Help == "" {
			t.Errorf("%s: neither help nor a tag has a sentence for it", k.Path)
		}
		if k.Help == help[k.Path] {
			delete(left, k.Path)
		}
	}
	if len(left) > 0 {
		t.Errorf("help has settings that are not there, or have a tag: %q", left)
	}
}
