//go:build system

package takeover

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
