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
	fixture.Main(m)
}
