package replicaseed

import (
	"context"

	"github.com/tierfs/tierfs/internal/broker/kafkaclient"
)

// CheckBootstrap notes in the status whether the bootstrap servers would fail the broker's next
// start with an empty disk. That disk has no record of the other brokers, and addresses from the store
// must not get the credentials. The arguments are those of [kafkaclient.SuggestBootstrap].
func (s *Seeder) CheckBootstrap(ctx context.Context, node string, brokers map[string]string) {
	var suggested string
	if s.opt.Volume.Member.GroupName() != "" { // without sharing, nothing is seeded anyway
		suggested = kafkaclient.SuggestBootstrap(ctx, s.opt.Bootstrap, node, brokers)
	}
	s.tally.mu.Lock()
	defer s.tally.mu.Unlock()
	s.tally.status.SuggestedBootstrap = suggested
}
