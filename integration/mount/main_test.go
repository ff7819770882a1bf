//go:build system

package mount

import (
	"os"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

func TestMain(m *testing.M) {
	if where := os.Getenv(stormAt); where != "" {
		runStorm(where)
	}
	if jar := os.Getenv(brokerJar); jar != "" {
		runBroker(jar)
	}
	fixture.Main(m)
}
