package drill

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tierfs/tierfs/internal/bucket/clusterstate"
)

// Kafka can run on a directory that an unmount has handed back.
func TestTimeAfterAnUnmountCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t)
		s.writePoints(time.Now(), time.Minute, clusterstate.Log{End: 40})
		s.broker.Finish()
		s.publish()
		if r := s.run(Options{}); !r.OK {
			t.Errorf("within the announced loss: %s", r.Error)
		}

		time.Sleep(time.Hour)
		if r := s.run(Options{}); r.OK || !strings.Contains(r.Error, "not known to have later records") {
			t.Errorf("got %s, %q", verdict(r), r.Error)
		}
	})
}
