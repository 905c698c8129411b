//go:build integration && nightly

package lossy

import "time"

func init() { lengthFactor, roughFor = 20, 10*time.Minute }
