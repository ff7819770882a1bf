//go:build ci

package chunkcache

import "testing"

// The data of predicted sends is fetched only as far ahead of the broker as the send window allows.
// The window advances when the broker has had time for a send, and after a while also without a
// broker. The sends of another consumer do not wait for the window.
func TestSendWindow(t *testing.T) { bubble(t, testSendWindow) }
