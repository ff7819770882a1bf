package status

// assumedStartupRate is the speed of a startup that has not been measured, in bytes per second.
const assumedStartupRate = 300 << 20

// StartupForecast describes the downloads of a broker that reads all evicted data when it starts.
type StartupForecast struct {
	Bytes   int64 `json:"bytes"`
	Seconds int64 `json:"seconds"`
	Rate    int64 `json:"bytes_per_second"`
	// Measured is set if Rate is that of the last startup. Otherwise it is an assumption.
	Measured bool `json:"measured"`
}

// ForecastStartup returns the forecast for some evicted bytes. measured is the rate of the last startup, and
// limit is fetch.bandwidth. Either is 0 if there is none.
func ForecastStartup(bytes, measured, limit int64) *StartupForecast {
	f := &StartupForecast{Bytes: bytes, Rate: assumedStartupRate}
	if measured > 0 {
		f.Rate = measured
		f.Measured = true
	}
	if limit > 0 {
		f.Rate = min(f.Rate, limit)
	}
	f.Seconds = (bytes + f.Rate - 1) / f.Rate
	return f
}
