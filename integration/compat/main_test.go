//go:build system

package compat

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/fixture"
)

func TestMain(m *testing.M) { fixture.Main(m) }
