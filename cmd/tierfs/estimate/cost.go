package estimate

import "github.com/tierfs/tierfs/internal/config"

// Cost is the monthly cost before and after tiering, with the prices that it is based on.
type Cost struct {
	Currency        string  `json:"currency"`
	DiskGiBMonth    float64 `json:"disk_gib_month"`
	StorageGiBMonth float64 `json:"storage_gib_month"`
	Writes1000      float64 `json:"writes_1000"`
	Reads1000       float64 `json:"reads_1000"`
	// Bucket describes the bucket for which the cost applies.
	Bucket string `json:"bucket"`
	// Assumed lists the settings that are not set, and for which an example price was used.
	Assumed []string `json:"assumed"`

	Before        float64 `json:"before"`
	After         float64 `json:"after"`
	AfterDisk     float64 `json:"after_disk"`
	AfterStorage  float64 `json:"after_storage"`
	AfterHistory  float64 `json:"after_history"`
	AfterTails    float64 `json:"after_tails"`
	AfterRequests float64 `json:"after_requests"`
	// AfterUncompressed and AfterCompressed are After for the two sizes in Store.Compression.
	AfterUncompressed float64 `json:"after_uncompressed"`
	AfterCompressed   float64 `json:"after_compressed"`
}

// List prices in US dollars of a gp3 volume and of S3 Standard, in us-east-1.
const (
	exampleCurrency = "USD"
	exampleDisk     = 0.08
	exampleStorage  = 0.023
	exampleWrites   = 0.005
)

// readsPerWrite is how many reads cost as much as one write, in S3 and in Google Cloud Storage. Unlike
// an example price, it applies in any currency.
const readsPerWrite = 12.5

const assumedBucket = "a bucket in the brokers' region, without versioning, soft delete or replication between regions"

// CostOf prices a report. Example prices replace those that the settings leave out. If the currency
// is not that of the examples, CostOf returns no cost but the names of the missing settings.
func CostOf(r *Report, c *config.Config) (cost *Cost, missing []string) {
	missing = []string{}
	price := func(key string, set config.Price, example float64) float64 {
		if c.Origin(key).Source != config.FromDefault {
			return float64(set)
		}
		missing = append(missing, key)
		return example
	}
	cost = &Cost{
		Bucket:          assumedBucket,
		Currency:        c.Prices.Currency,
		DiskGiBMonth:    price("prices.disk_gib_month", c.Prices.DiskGiBMonth, exampleDisk),
		StorageGiBMonth: price("prices.storage_gib_month", c.Prices.StorageGiBMonth, exampleStorage),
		Writes1000:      price("prices.writes_1000", c.Prices.Writes1000, exampleWrites),
	}
	if len(missing) > 0 && cost.Currency != exampleCurrency {
		return nil, missing
	}

	cost.Reads1000 = float64(c.Prices.Reads1000)
	if c.Origin("prices.reads_1000").Source == config.FromDefault {
		cost.Reads1000 = cost.Writes1000 / readsPerWrite
	}

	gib := func(bytes int64) float64 { return float64(bytes) / float64(config.GiB) }
	cost.Assumed = missing
	cost.Before = gib(r.Disk.Before) * cost.DiskGiBMonth
	cost.AfterDisk = gib(r.Disk.After) * cost.DiskGiBMonth
	cost.AfterStorage = gib(r.Store.Bytes) * cost.StorageGiBMonth
	cost.AfterHistory = gib(r.Store.HistoryBytes) * cost.StorageGiBMonth
	cost.AfterTails = gib(r.Store.TailBytes) * cost.StorageGiBMonth
	cost.AfterRequests = float64(r.Store.WritesPerMonth)/1000*cost.Writes1000 + float64(r.Store.ReadsPerMonth)/1000*cost.Reads1000
	cost.After = cost.AfterDisk + cost.AfterStorage + cost.AfterHistory + cost.AfterTails + cost.AfterRequests
	cost.AfterUncompressed = cost.After + gib(r.Store.Compression.UncompressedBytes-r.Store.Bytes)*cost.StorageGiBMonth
	cost.AfterCompressed = cost.After + gib(r.Store.Compression.CompressedBytes-r.Store.Bytes)*cost.StorageGiBMonth
	return cost, nil
}
