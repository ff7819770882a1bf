//go:build system

package readbucket

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
