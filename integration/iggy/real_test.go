//go:build iggyserver

package iggy

import "github.com/tierfs/tierfs/integration/internal/iggyserver"

const simulated = false

func launch(dir string, config iggyserver.Config) (*iggyserver.Server, error) {
	return iggyserver.LaunchReal(dir, config)
}
