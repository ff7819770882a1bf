package lifecyclewatch

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

// lifecycleAlert is the condition that a known loss cannot be saved.
const lifecycleAlert = "saving the lifecycle state"

// Restore puts the loss that the previous daemon knew back in force. It runs before the
// evictor starts, and stops all eviction until the first comparison has named the topics.
func (m *Monitor) Restore() {
	if m.Store.Backend == "fs" {
		return
	}
	var loss SavedLoss
	state, err := backing.OpenState(m.Root)
	if err == nil {
		defer state.Close()
		err = state.ReadJSON(backing.LifecycleFile, &loss)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	m.saved = []byte("unknown") // the first comparison replaces or removes the file
	if err != nil {
		m.Log.Warn("cannot read the saved lifecycle rules; checking the store again", "err", err)
		return
	}
	m.memory = loss
	m.restoring = true
	m.Tracker.Restore(loss.Evidence)
	m.Risks.Report(status.Risk{Code: lifecycleLoss, Problem: loss.Problem, Fix: topicRuleFix})
}

// save stores loss if it has changed. After a failure, such as a full disk, the loss stays in
// force in this daemon, and the next comparison retries. The caller holds m.mu.
func (m *Monitor) save(loss SavedLoss) {
	m.memory = loss
	var data []byte
	var err error
	if loss.Problem != "" {
		data, err = json.Marshal(loss)
	}
	if err == nil && !bytes.Equal(data, m.saved) {
		err = backing.WriteLifecycle(m.Root, data)
	}
	switch {
	case err == nil:
		m.saved = data
		alert.Clear(m.Log, lifecycleAlert)
	case !m.saveFails:
		m.Log.Warn("cannot save the lifecycle state, so a restart may resume eviction; retrying", "err", err, alert.Ongoing(lifecycleAlert))
	}
	m.saveFails = err != nil
}

// forgetAccepted drops what can no longer be checked, if the operator has accepted all
// current lifecycle risks. Otherwise a risk could never end once a permission is withdrawn for good.
func (m *Monitor) forgetAccepted() {
	risks := slices.DeleteFunc(m.Risks.List(), func(r status.Risk) bool {
		return r.Code != lifecycleLoss && r.Code != lifecycleSuspect
	})
	if len(risks) == 0 || slices.ContainsFunc(risks, func(r status.Risk) bool { return !r.Accepted }) {
		return
	}
	m.Tracker.ForgetUnreadable()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.memory = SavedLoss{}
}
