package health

import (
	"fmt"
	"math"
	"time"
)

// clockWrong finds a clock that differs from the store's, or has stepped in the last hour.
func clockWrong(m mount) finding {
	f := finding{
		fix: "synchronize the clocks of this machine and of the store; `timedatectl` shows whether NTP works. " +
			"Until then, nothing in the backup expires early, but Kafka's own retention may delete records",
	}

	switch h := m.Host; {
	case h.ClockStepSeconds != 0:
		f.problem = "this machine's clock has stepped " + signedDuration(h.ClockStepSeconds, "forward", "back")
		f.fix += ". This warning ends an hour after the last step"
	case h.ClockSkewSeconds != 0:
		f.problem = "this machine's clock is " + signedDuration(h.ClockSkewSeconds, "ahead of", "behind") + " the store's"
	default:
		return finding{}
	}
	return f
}

// signedDuration formats a number of seconds, followed by the words for its sign.
func signedDuration(seconds float64, positive, negative string) string {
	direction := positive
	if seconds < 0 {
		direction = negative
	}
	return fmt.Sprint(time.Duration(math.Round(math.Abs(seconds)))*time.Second, " ", direction)
}
