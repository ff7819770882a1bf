package kafkaclient

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

const (
	suggestedBrokers = 2 // are added to the bootstrap servers
	lookupTimeout    = 2 * time.Second
)

// SuggestBootstrap returns the bootstrap servers with other brokers added, if they lead only to the
// given node on this machine, and otherwise "". brokers has the advertised addresses by node id.
func SuggestBootstrap(ctx context.Context, bootstrap, node string, brokers map[string]string) string {
	addresses, err := kafka.ParseAddresses(bootstrap)
	own, listed := brokers[node]
	if err != nil || !listed || len(brokers) == 1 {
		return ""
	}
	others := slices.DeleteFunc(slices.Sorted(maps.Values(brokers)), func(address string) bool {
		return address == own
	})
	for _, address := range addresses {
		if slices.Contains(others, address) || !leadsTo(ctx, address, own, others) {
			return ""
		}
	}
	if len(others) == 0 { // each broker advertises this listener as localhost
		others = []string{"HOST:PORT"}
	}
	return strings.Join(append(addresses, others[:min(len(others), suggestedBrokers)]...), ",")
}

// leadsTo reports whether an address is known to be that of a broker on this machine. Any other
// address may belong to a load balancer.
func leadsTo(ctx context.Context, address, advertised string, others []string) bool {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	hasPort := func(broker string) bool { return strings.HasSuffix(broker, ":"+port) }
	if !hasPort(advertised) { // the broker's port may be mapped
		loopback := host == "localhost" || net.ParseIP(host).IsLoopback()
		return loopback && !slices.ContainsFunc(others, hasPort)
	}
	return strings.EqualFold(address, advertised) || isThisMachine(ctx, host)
}

// isThisMachine reports whether all addresses of a host are known to be local.
func isThisMachine(ctx context.Context, host string) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", host)
	if err != nil {
		return false
	}
	interfaces, _ := net.InterfaceAddrs() // without them, only loopback addresses are local
	for _, ip := range ips {
		assigned := slices.ContainsFunc(interfaces, func(a net.Addr) bool {
			network, ok := a.(*net.IPNet)
			return ok && network.IP.Equal(ip)
		})
		if !assigned && !ip.IsLoopback() {
			return false
		}
	}
	return true
}

// LeadsToOneBroker reports whether a cluster has several brokers, and the bootstrap servers name only one.
func LeadsToOneBroker(ctx context.Context, bootstrap string, client *kgo.Client) bool {
	// With "localhost:9092,kafka-2:9092", kafka-2 may be any machine, so only a single address counts.
	if strings.Contains(bootstrap, ",") {
		return false
	}
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // nil would list all topics
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return false // the mount checks this too
	}
	brokers := map[string]string{}
	for _, b := range resp.Brokers {
		brokers[fmt.Sprint(b.NodeID)] = net.JoinHostPort(b.Host, fmt.Sprint(b.Port))
	}
	for node := range brokers {
		if SuggestBootstrap(ctx, bootstrap, node, brokers) != "" {
			return true
		}
	}
	return false
}
