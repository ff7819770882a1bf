//go:build !iggyserver && system

package iggy

import "github.com/tierfs/tierfs/integration/internal/iggyserver"

const simulated = true

func launch(dir string, config iggyserver.Config) (*iggyserver.Server, error) {
	return iggyserver.Launch(dir, config)
}
