//go:build !iggyserver && nightly

package iggy

import (
	"testing"

	"github.com/tierfs/tierfs/integration/internal/iggyserver"
)

// TestIdempotentProducer checks that segments with the batch headers of idempotent producers
// verify, are evicted and can be read. The HTTP API of the real server has no such producers.
func TestIdempotentProducer(t *testing.T) {
	m := newMounted(t, iggyserver.Config{Idempotent: true}, "")
	m.serve()
	m.do(iggyserver.Request{Do: "create", Topic: 1})
	m.send(1, 3500)
	if got := m.evict(); got != 3 {
		t.Errorf("%d of 3 segments are evicted", got)
	}
	m.wantAll(1, 0, 3500)
	m.stop()
	m.tierfs("check", "--deep", m.config.Dir)
}
