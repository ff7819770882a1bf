package attach

import (
	"cmp"
	"slices"
)

// assigner spreads replicas over brokers. It balances the leaders and the replicas of all the
// partitions that it assigns, and puts the replicas of a partition into as many racks as possible.
type assigner struct {
	brokers           []Broker
	leaders, replicas map[int32]int // by node id
	assigned          int           // partitions so far
}

func newAssigner(brokers []Broker) *assigner {
	return &assigner{brokers: brokers, leaders: map[int32]int{}, replicas: map[int32]int{}}
}

// next returns the replicas of one more partition, the preferred leader first. factor must not
// exceed the number of brokers.
func (a *assigner) next(factor int) []int32 {
	// Rotating the order of equally loaded brokers varies which brokers share partitions.
	first := a.assigned / len(a.brokers) % len(a.brokers)
	free := slices.Concat(a.brokers[first:], a.brokers[:first])
	a.assigned++
	racks := map[string]int{}
	var nodes []int32
	for len(nodes) < factor {
		best := slices.MinFunc(free, func(x, y Broker) int {
			load := cmp.Compare(a.replicas[x.Node], a.replicas[y.Node])
			if len(nodes) == 0 {
				return cmp.Or(cmp.Compare(a.leaders[x.Node], a.leaders[y.Node]), load)
			}
			// A broker that has yet to lead in this round will get a replica anyway.
			return cmp.Or(cmp.Compare(racks[x.Rack], racks[y.Rack]), cmp.Compare(a.followers(x), a.followers(y)), load)
		})
		free = slices.DeleteFunc(free, func(b Broker) bool { return b == best })
		nodes = append(nodes, best.Node)
		if best.Rack != "" {
			racks[best.Rack]++
		}
		a.replicas[best.Node]++
		if len(nodes) == 1 {
			a.leaders[best.Node]++
		}
	}
	return nodes
}

func (a *assigner) followers(b Broker) int { return a.replicas[b.Node] - a.leaders[b.Node] }
