package clusterwatch

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/bucket/summary"
)

// Brokers returns the running brokers as of the last capture, or nil if that has failed or w is nil.
// It never waits. The result must not be modified.
func (w *Watcher) Brokers() []summary.Broker {
	if w == nil {
		return nil
	}
	if brokers := w.brokers.Load(); brokers != nil {
		return *brokers
	}
	return nil
}

// brokersOf returns the brokers of a response by node id. Kafka lists them in random order.
func brokersOf(resp *kmsg.MetadataResponse) (brokers []summary.Broker) {
	byID := func(a, b kmsg.MetadataResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) }
	for _, b := range slices.SortedFunc(slices.Values(resp.Brokers), byID) {
		brokers = append(brokers, summary.Broker{Node: strconv.Itoa(int(b.NodeID)), Host: b.Host, Port: b.Port})
	}
	return brokers
}

// bootstrapOf returns the addresses of up to three brokers of a response, separated by commas.
func bootstrapOf(resp *kmsg.MetadataResponse) string {
	var addresses []string
	for _, b := range resp.Brokers {
		addresses = append(addresses, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	slices.Sort(addresses)
	return strings.Join(addresses[:min(len(addresses), 3)], ",")
}
