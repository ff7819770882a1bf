package upload

import (
	"testing"
	"time"
)

// After uploads that outlasted their claims, fewer run for a while.
func TestSlowLink(t *testing.T) {
	for name, c := range map[string]struct {
		size      int64
		took, ago time.Duration
		want      int
	}{
		"a fast link":              {1 << 30, 30 * time.Second, 0, 16},
		"a sufficient link":        {1 << 30, 200 * time.Second, 0, 16},
		"32 MiB/s":                 {1 << 30, 512 * time.Second, 0, 8},
		"a timeout":                {1 << 30, 70 * time.Minute, 0, baseConcurrency},
		"a small upload that hung": {1 << 20, 10 * time.Minute, 0, 16},
		"an old measurement":       {1 << 30, 512 * time.Second, time.Hour, 16},
	} {
		u := &uploader{b: &Background{opt: Options{Concurrency: 16, Bandwidth: Unlimited}}}
		u.link.observe(c.size, c.took, 16, time.Now().Add(-c.ago))
		if got := u.allowedUploads(); got != c.want {
			t.Errorf("%s: %d uploads, want %d", name, got, c.want)
		}
	}
}
