package coldread

import "github.com/tierfs/tierfs/internal/linux"

// Ping acquires and releases each lock of the policy that guards only memory, for the liveness
// probe. It skips the locks that are held while /proc is read.
func (p *Policy) Ping() {
	linux.PingLocks(&p.Backlog.mu, &p.budgets.mu, &p.workers.mu, &p.queues.mu, &p.rounds.mu, &p.threads.mu, &p.walks.mu,
		&p.kafkas.mu, &p.probes.mu, &p.passes.mu)
}
