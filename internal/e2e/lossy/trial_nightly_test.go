//go:build integration && nightly

package lossy

import "time"

func init() { lengthFactor, roughFor, catchUpWithin = 20, 10*time.Minute, 5*time.Minute }
