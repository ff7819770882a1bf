package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
)

// Each broker that tierfs knows can be chosen, and the help of the settings says what is special
// about it.
func TestEveryLayout(t *testing.T) {
	brokers := layout.Brokers()
	generic := brokers[len(brokers)-1]
	for _, b := range brokers {
		c := Default()
		c.Mount.Layout = string(b.Kind())
		if err := c.Validate(); err != nil {
			t.Error(err)
		}
		mentions := func(setting, text string) {
			if !strings.Contains(help[setting], text) {
				t.Errorf("the help of %s does not say %q", setting, text)
			}
		}
		mentions("mount.layout", string(b.Kind()))
		if wait := b.FetchTimeout(); wait != generic.FetchTimeout() {
			mentions("fetch.timeout", fmt.Sprintf("%.0f s for %s", wait.Seconds(), b.Name()))
		}
		if b.MaxBlocked(4) != generic.MaxBlocked(4) {
			mentions("fetch.max_blocked", " for "+b.Name())
		}
	}
}
