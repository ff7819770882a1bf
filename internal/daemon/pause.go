package daemon

import (
	"sync/atomic"
	"time"

	"github.com/tierfs/tierfs/fs/session"
	"github.com/tierfs/tierfs/upload"
)

// pauseSwitch pauses and resumes the background loops, and records that for the next daemon.
type pauseSwitch struct {
	table      *session.Table
	background *upload.Background
	since      atomic.Pointer[time.Time] // nil unless this process was told to pause
}

// Pause implements admin.Daemon.
func (p *pauseSwitch) Pause(paused bool) {
	p.table.SetPaused(paused)
	if paused {
		now := time.Now()
		p.since.CompareAndSwap(nil, &now)
		p.background.Gate.Pause()
		return
	}
	p.since.Store(nil)
	p.background.Gate.Resume()
}
