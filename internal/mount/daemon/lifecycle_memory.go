package daemon

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"

	"github.com/tierfs/tierfs/admin"
	"github.com/tierfs/tierfs/internal/base/alert"
	"github.com/tierfs/tierfs/internal/base/lifecycle"
	"github.com/tierfs/tierfs/internal/format/backing"
)

// lifecycleAlert is the condition that a known loss cannot be saved.
const lifecycleAlert = "saving the lifecycle state"

// restoreLifecycle puts the loss that the previous daemon knew back in force. It runs before the
// evictor starts, and stops all eviction until the first comparison has named the topics.
func (d *daemon) restoreLifecycle() {
	if d.cfg.Store.Backend == "fs" {
		return
	}
	var m lifecycle.Memory
	state, err := backing.OpenState(d.source.FD)
	if err == nil {
		defer state.Close()
		err = state.ReadJSON(backing.LifecycleFile, &m)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	d.lifecycle.saved = []byte("unknown") // the first comparison replaces or removes the file
	if err != nil {
		d.log.Warn("cannot read the saved lifecycle rules; checking the store again", "err", err)
		return
	}
	d.lifecycle.memory = m
	d.lifecycle.restoring = true
	d.conn.Lifecycle.Restore(m.Evidence)
	d.reportRisk(admin.Risk{Code: lifecycleLoss, Problem: m.Problem, Fix: topicRuleFix})
}

// saveLifecycle stores m if it has changed. After a failure, such as a full disk, the loss stays in
// force in this daemon, and the next comparison retries. The caller holds d.lifecycle.judging.
func (d *daemon) saveLifecycle(m lifecycle.Memory) {
	s := &d.lifecycle
	s.memory = m
	var data []byte
	var err error
	if m.Problem != "" {
		data, err = json.Marshal(m)
	}
	if err == nil && !bytes.Equal(data, s.saved) {
		err = backing.WriteLifecycle(d.source.FD, data)
	}
	switch {
	case err == nil:
		s.saved = data
		alert.Clear(d.log, lifecycleAlert)
	case !s.saveFails:
		d.log.Warn("cannot save the lifecycle state, so a restart may resume eviction; retrying", "err", err, alert.Ongoing(lifecycleAlert))
	}
	s.saveFails = err != nil
}

// forgetAcceptedLifecycle drops what can no longer be checked, if the operator has accepted all
// current lifecycle risks. Otherwise a risk could never end once a permission is withdrawn for good.
func (d *daemon) forgetAcceptedLifecycle() {
	risks := slices.DeleteFunc(d.risks.List(d.settings().Retention.AcceptRisks), func(r admin.Risk) bool {
		return r.Code != lifecycleLoss && r.Code != lifecycleDoubt
	})
	if len(risks) == 0 || slices.ContainsFunc(risks, func(r admin.Risk) bool { return !r.Accepted }) {
		return
	}
	d.conn.Lifecycle.ForgetUnreadable()
	d.lifecycle.judging.Lock()
	defer d.lifecycle.judging.Unlock()
	d.lifecycle.memory = lifecycle.Memory{}
}
