package fusedev

import (
	"strings"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/tierfs/tierfs/fs/fusedev/fusetest"
)

func featureDevice(t *testing.T, features uint64) *Device {
	t.Helper()
	d := New(-1, testOptions(&scripted{}, features))
	t.Cleanup(d.Close)
	return d
}

// If the next daemon would answer the INIT differently, the error says what differs.
func TestCheckInitReply(t *testing.T) {
	request := fusetest.InitRequest(^uint64(0))
	reply, err := featureDevice(t, 0).InitReply(request)
	check(t, err)
	check(t, featureDevice(t, 0).CheckInitReply(request, reply))

	err = featureDevice(t, fuse.CAP_WRITEBACK_CACHE).CheckInitReply(request, reply)
	if err == nil || !strings.Contains(err.Error(), "features") {
		t.Errorf("another feature: %v", err)
	}
	err = featureDevice(t, 0).CheckInitReply(request, reply[:len(reply)-4])
	if err == nil {
		t.Errorf("another length: %v", err)
	}
	reply[len(reply)-1] = 1
	if err = featureDevice(t, 0).CheckInitReply(request, reply); err == nil {
		t.Errorf("another byte: %v", err)
	}
	request[InHeaderBytes] = 6
	if err = featureDevice(t, 0).CheckInitReply(request, reply); err == nil {
		t.Errorf("another protocol: %v", err)
	}
}
