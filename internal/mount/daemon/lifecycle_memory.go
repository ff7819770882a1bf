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

// restore puts the loss that the previous daemon knew back in force. It runs before the
// evictor starts, and stops all eviction until the first comparison has named the topics.
func (l *lifecycleMonitor) restore() {
	if l.settings.initial.Store.Backend == "fs" {
		return
	}
	var m lifecycle.SavedLoss
	state, err := backing.OpenState(l.root)
	if err == nil {
		defer state.Close()
		err = state.ReadJSON(backing.LifecycleFile, &m)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	l.saved = []byte("unknown") // the first comparison replaces or removes the file
	if err != nil {
		l.log.Warn("cannot read the saved lifecycle rules; checking the store again", "err", err)
		return
	}
	l.memory = m
	l.restoring = true
	l.conn.Lifecycle.Restore(m.Evidence)
	l.risks.report(admin.Risk{Code: lifecycleLoss, Problem: m.Problem, Fix: topicRuleFix})
}

// save stores m if it has changed. After a failure, such as a full disk, the loss stays in
// force in this daemon, and the next comparison retries. The caller holds l.mu.
func (l *lifecycleMonitor) save(m lifecycle.SavedLoss) {
	l.memory = m
	var data []byte
	var err error
	if m.Problem != "" {
		data, err = json.Marshal(m)
	}
	if err == nil && !bytes.Equal(data, l.saved) {
		err = backing.WriteLifecycle(l.root, data)
	}
	switch {
	case err == nil:
		l.saved = data
		alert.Clear(l.log, lifecycleAlert)
	case !l.saveFails:
		l.log.Warn("cannot save the lifecycle state, so a restart may resume eviction; retrying", "err", err, alert.Ongoing(lifecycleAlert))
	}
	l.saveFails = err != nil
}

// forgetAccepted drops what can no longer be checked, if the operator has accepted all
// current lifecycle risks. Otherwise a risk could never end once a permission is withdrawn for good.
func (l *lifecycleMonitor) forgetAccepted() {
	risks := slices.DeleteFunc(l.risks.list(), func(r admin.Risk) bool {
		return r.Code != lifecycleLoss && r.Code != lifecycleSuspect
	})
	if len(risks) == 0 || slices.ContainsFunc(risks, func(r admin.Risk) bool { return !r.Accepted }) {
		return
	}
	l.conn.Lifecycle.ForgetUnreadable()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.memory = lifecycle.SavedLoss{}
}
